//! Edits the addresses that are stored outside their hosts: in kubeadm's
//! ClusterConfiguration and in the cluster file. Also sets single values in etcd's own file.
//!
//! Invariant: no other byte changes. Values with anchors or aliases are not edited.

use std::net::IpAddr;
use std::ops::Range;

use etcdha_model::{ClientUrl, MemberSpec};
use serde_json::{Value, json};

use super::EtcdSettings;
use super::patch::content_end;
use super::yaml::{NodeId, NodeKind, Style, Tree, Yaml, parse, quote_like, write_flow};

/// `etcd.external.endpoints` of a ClusterConfiguration; empty if etcd is local.
pub fn external_endpoints(text: &str) -> Vec<String> {
    external_list(text, "endpoints")
}

fn external_list(text: &str, name: &str) -> Vec<String> {
    let found = parse(text.as_bytes()).ok().and_then(|tree| {
        let list = tree.get(external(&tree)?, name)?.value;
        Some(
            tree.items(list)
                .iter()
                .map(|url| tree.key(*url).to_owned())
                .collect(),
        )
    });
    found.unwrap_or_default()
}

/// Returns the ClusterConfiguration with these external endpoints. Its `httpEndpoints` follow, if
/// it has any.
pub fn with_external_endpoints(text: &str, urls: &[String]) -> Option<String> {
    let edited = with_external_list(text, "endpoints", urls)?;
    let old_http = external_list(text, "httpEndpoints");
    let new_http = http_endpoints(&old_http, &external_endpoints(text), urls);
    if new_http == old_http {
        return Some(edited);
    }
    with_external_list(&edited, "httpEndpoints", &new_http)
}

fn with_external_list(text: &str, name: &str, urls: &[String]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let edited = with_list(&tree, external(&tree)?, name, urls)?;
    (external_list(&edited, name) == urls).then_some(edited)
}

/// Returns what `httpEndpoints` become when `endpoints` change from `old` to `new`.
///
/// Since 1.35, kubeadm stores a copy of `endpoints` there by default (`SetDefaults_ExternalEtcd`).
/// A list of separate ports only loses the hosts that leave, because a new host's port is not known.
fn http_endpoints(http: &[String], old: &[String], new: &[String]) -> Vec<String> {
    let host = |url: &String| url.parse::<ClientUrl>().ok().map(|url| url.0.host);
    let has_host_of = |urls: &[String], url: &String| {
        host(url).is_some() && urls.iter().any(|other| host(other) == host(url))
    };
    let leaves = |url: &String| {
        if old.contains(url) {
            !new.contains(url)
        } else {
            has_host_of(old, url) && !has_host_of(new, url)
        }
    };
    let mut urls = http.to_vec();
    urls.retain(|url| !leaves(url));
    let is_copy = http.iter().any(|url| old.contains(url));
    if is_copy {
        urls.extend(new.iter().filter(|url| !http.contains(url)).cloned());
    }
    urls
}

/// Returns the cluster file with new addresses for a member.
pub fn with_addresses(text: &str, name: &str, address: IpAddr, extra: &[IpAddr]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let entry = member(&tree, name)?;
    let old = unshared(&tree, entry, "address")?;
    let NodeKind::Scalar { style, .. } = tree.node(old).kind else {
        return None;
    };
    let (span, new) = (tree.node(old).span.clone(), address.to_string());
    let mut new = quote_like(style, &new, true);
    let extra: Vec<_> = extra.iter().map(ToString::to_string).collect();
    if tree.get(entry, "extraAddresses").is_some() {
        let tree = parse(replaced(&tree, span, &new)?.as_bytes()).ok()?;
        return with_list(&tree, member(&tree, name)?, "extraAddresses", &extra);
    }
    let list = format!("{}: {}", word(&tree, "extraAddresses"), flow(&tree, &extra));
    if tree.is_flow(entry) {
        return replaced(&tree, span, &format!("{new}, {list}"));
    }
    let end = line_end(&tree, span.end);
    new += tree.text().get(span.end..end)?;
    new += &new_line(&tree, indent_of(&tree, key(&tree, entry, "address")?));
    replaced(&tree, span.start..end, &(new + &list))
}

/// Returns the cluster file with one more entry at the end of `members:`. Only the member's name,
/// addresses and ssh destination are written.
pub fn with_new_member(text: &str, member: &MemberSpec) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let list = unshared(&tree, tree.root(), "members")?;
    let last = *tree.items(list).last()?;
    let is_flow = tree.is_flow(list) || tree.is_flow(last);
    let entry = |key: &str, value: &str| format!("{}: {value}", word(&tree, key));
    let mut entries = vec![
        entry("name", &word(&tree, member.name.as_str())),
        entry("address", &word(&tree, &member.address.to_string())),
    ];
    if !member.extra_addresses.is_empty() {
        let extra = Vec::from_iter(member.extra_addresses.iter().map(ToString::to_string));
        entries.push(entry("extraAddresses", &flow(&tree, &extra)));
    }
    entries.extend(
        member
            .ssh
            .as_ref()
            .map(|ssh| entry("ssh", &word(&tree, ssh))),
    );
    let end = content_end(&tree, last);
    let in_braces = format!("{{{}}}", entries.join(", "));
    if tree.is_flow(list) {
        return replaced(&tree, end..end, &format!(", {in_braces}"));
    }
    let before_last = tree.text().get(..tree.node(last).span.start)?;
    let dash = before_last.rfind('-')?;
    let indent = dash - before_last.get(..dash)?.rfind('\n').map_or(0, |it| it + 1);
    let item = if is_flow {
        in_braces
    } else {
        entries.join(&new_line(&tree, indent + 2))
    };
    let end = line_end(&tree, end);
    replaced(
        &tree,
        end..end,
        &format!("{}- {item}", new_line(&tree, indent)),
    )
}

/// Returns the cluster file in which the entry `old` has the state, the roles and the topology of `new`.
pub fn with_changed_member(text: &str, old: &MemberSpec, new: &MemberSpec) -> Option<String> {
    let fields = |member: &MemberSpec| {
        let roles = member.roles.iter().map(|role| role.as_str());
        [
            ("topology", member.topology.map(|it| json!(it.as_str()))),
            ("roles", Some(Value::from_iter(roles))),
            ("state", member.state.map(|it| json!(it.as_str()))),
        ]
    };
    let mut text = text.to_owned();
    for ((key, before), (_, after)) in fields(old).into_iter().zip(fields(new)) {
        if before == after {
            continue;
        }
        let tree = parse(text.as_bytes()).ok()?;
        let entry = member(&tree, old.name.as_str())?;
        text = without_key(&tree, entry, key)?;
        if let Some(value) = after {
            text = with_member_field(&text, old.name.as_str(), key, &value)?;
        }
    }
    Some(text)
}

/// Adds a field right after a member's name. At the end of the entry, it would go to the entry before
/// if a script deletes the lines that it knows.
fn with_member_field(text: &str, name: &str, field: &str, value: &Value) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let entry = member(&tree, name)?;
    let value = write_flow(&Yaml::of(value)?, tree.is_flow(tree.root()));
    let field = format!("{}: {value}", word(&tree, field));
    let end = tree.node(unshared(&tree, entry, "name")?).span.end;
    if tree.is_flow(entry) {
        return replaced(&tree, end..end, &format!(", {field}"));
    }
    let (at, indent) = (
        line_end(&tree, end),
        indent_of(&tree, key(&tree, entry, "name")?),
    );
    replaced(&tree, at..at, &(new_line(&tree, indent) + &field))
}

/// Returns the cluster file with `name` set in a top-level section, which may be missing or empty.
pub fn with_setting(text: &str, section: &str, name: &str, value: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    with_entry(&tree, section, name, &word(&tree, value))
}

/// Like [`with_setting`], for a value that may be a list or a map. It is written on one line.
pub fn with_field(text: &str, section: &str, name: &str, value: &Value) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let yaml = write_flow(&Yaml::of(value)?, tree.is_flow(tree.root()));
    with_entry(&tree, section, name, &yaml)
}

/// Returns the cluster file with `frontend.accept` set.
pub fn with_accepted_codes(text: &str, codes: &[u16]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let codes: Vec<_> = codes.iter().map(ToString::to_string).collect();
    with_entry(
        &tree,
        "frontend",
        "accept",
        &format!("[{}]", codes.join(", ")),
    )
}

/// Returns the cluster file with `etcd.service.binary` set.
pub fn with_binary(text: &str, path: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let entry = format!("{}: {}", word(&tree, "binary"), word(&tree, path));
    let service =
        unshared(&tree, tree.root(), "etcd").and_then(|it| unshared(&tree, it, "service"));
    let Some(service) = service.filter(|it| !tree.entries(*it).is_empty()) else {
        return with_entry(&tree, "etcd", "service", &format!("{{{entry}}}"));
    };
    if let Some(old) = unshared(&tree, service, "binary") {
        return replaced(&tree, tree.node(old).span.clone(), &word(&tree, path));
    }
    if tree.is_flow(service) {
        return prepended(&tree, service, &entry);
    }
    let first = tree.entries(service).first()?.0;
    let at = tree.node(first).span.start;
    replaced(
        &tree,
        at..at,
        &(entry + &new_line(&tree, indent_of(&tree, first))),
    )
}

/// Returns the cluster file with these settings in its `etcd.extraArgs`. In a list with dashes, the
/// entries that stay are left as they are.
pub fn with_extra_args(text: &str, settings: &EtcdSettings) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let item = |(name, value): (&String, &String)| {
        let value = Value::from(value.as_str());
        format!(
            "{{{}: {}, {}: {value}}}",
            word(&tree, "name"),
            word(&tree, name),
            word(&tree, "value")
        )
    };
    let items = Vec::from_iter(settings.iter().map(item));
    let etcd = unshared(&tree, tree.root(), "etcd");
    let Some(name) = etcd.and_then(|etcd| key(&tree, etcd, "extraArgs")) else {
        return with_entry(
            &tree,
            "etcd",
            "extraArgs",
            &format!("[{}]", items.join(", ")),
        );
    };
    let list = unshared(&tree, etcd?, "extraArgs")?;
    if !items.is_empty() && !tree.items(list).is_empty() && !tree.is_flow(list) {
        let mut lacking = settings.clone();
        let mut stays = |entry: NodeId| {
            let field = |name| Some(tree.key(tree.get(entry, name)?.value));
            let (name, value) = field("name").zip(field("value"))?;
            lacking.get(name).filter(|wanted| *wanted == value)?;
            lacking.remove(name)
        };
        let kept = Vec::from_iter(tree.items(list).iter().map(|it| stays(*it).is_some()));
        return with_items(&tree, list, &kept, lacking.iter().map(item));
    }
    let new = if items.is_empty() || tree.is_flow(list) {
        format!(": [{}]", items.join(", "))
    } else {
        let dash = new_line(&tree, indent_of(&tree, name) + 2) + "- ";
        format!(":{dash}{}", items.join(&dash))
    };
    replaced(
        &tree,
        tree.node(name).span.end..content_end(&tree, list),
        &new,
    )
}

/// Returns the cluster file with `pki.ca` set.
pub fn with_ca(text: &str, cert: &str, key: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let entries = [("cert", cert), ("key", key)];
    let entries = entries.map(|(key, path)| format!("{}: {}", word(&tree, key), word(&tree, path)));
    with_entry(&tree, "pki", "ca", &format!("{{{}}}", entries.join(", ")))
}

/// A value in the type that its reader expects.
#[derive(Clone, Copy)]
pub(crate) enum Typed<'a> {
    /// A boolean or a number, which has no quotes.
    Literal(&'a str),
    /// A string, even if it looks like a number.
    Text(&'a str),
    List(&'a [String]),
}

impl<'a> Typed<'a> {
    /// Takes the value for a boolean or a number if it looks like one.
    pub(crate) fn guess(value: &'a str) -> Self {
        if matches!(value, "true" | "false") || value.parse::<i128>().is_ok() {
            Self::Literal(value)
        } else {
            Self::Text(value)
        }
    }
}

/// Returns the document with a scalar set, at the top level or in a section. Without a value, its
/// entry is deleted.
pub fn with_scalar(
    text: &str,
    section: Option<&str>,
    name: &str,
    value: Option<&str>,
) -> Option<String> {
    match value {
        Some(value) => with_value(text, section, name, Typed::guess(value)),
        None => without_entry(text, section, name),
    }
}

/// Returns the document with a value set, at the top level or in a section.
pub(crate) fn with_value(
    text: &str,
    section: Option<&str>,
    name: &str,
    value: Typed<'_>,
) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let value = match value {
        Typed::Literal(literal) => literal.to_owned(),
        Typed::Text(text) => word(&tree, text),
        Typed::List(items) => flow(&tree, items),
    };
    let (root, entry) = (tree.root(), format!("{}: {value}", word(&tree, name)));
    if let Some(mapping) = section.map_or(Some(root), |it| unshared(&tree, root, it))
        && let Some(old) = key(&tree, mapping, name)
    {
        let span = entry_span(&tree, old, unshared(&tree, mapping, name)?)?;
        return replaced(&tree, span, &entry);
    }
    if let Some(section) = section {
        return with_entry(&tree, section, name, &value);
    }
    if tree.is_flow(root) {
        return prepended(&tree, root, &entry);
    }
    let indent = indent_of(&tree, tree.entries(root).first()?.0);
    let end = tree.text().trim_end().len();
    replaced(&tree, end..end, &(new_line(&tree, indent) + &entry))
}

/// Returns the document without an entry, which may be missing already. A section goes with its
/// last entry, because it would otherwise become null.
pub(crate) fn without_entry(text: &str, section: Option<&str>, name: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let mapping = match section {
        Some(section) => tree.get(tree.root(), section).map(|entry| entry.value),
        None => Some(tree.root()),
    };
    let Some(mapping) = mapping.filter(|mapping| tree.get(*mapping, name).is_some()) else {
        return Some(text.to_owned());
    };
    if let Some(section) = section
        && tree.entries(mapping).len() == 1
    {
        return without_entry(text, None, section);
    }
    without_key(&tree, mapping, name)
}

fn without_key(tree: &Tree, mapping: NodeId, name: &str) -> Option<String> {
    let Some(found) = key(tree, mapping, name) else {
        return Some(tree.text().to_owned());
    };
    let span = entry_span(tree, found, unshared(tree, mapping, name)?)?;
    let (before, after) = (tree.text().get(..span.start)?, tree.text().get(span.end..)?);
    if tree.is_flow(mapping) {
        // The comma after it goes too, or for the last entry the one before it.
        return Some(match after.trim_start().strip_prefix(',') {
            Some(rest) => [before, rest.trim_start()].concat(),
            None => [before.trim_end().trim_end_matches(','), after].concat(),
        });
    }
    let after = after.trim_start_matches([' ', '\t']);
    if after.starts_with('#') {
        return Some([before, after].concat());
    }
    let next_line = after.split_once('\n').map_or("", |(_, rest)| rest);
    let line = before.trim_end_matches(' ');
    // The next key takes the place after the dash of a list's item.
    if line.ends_with('-') {
        return Some([before, next_line.trim_start_matches(' ')].concat());
    }
    Some([line, next_line].concat())
}

/// The bytes from a key to the end of its value, or to its colon if it has none.
fn entry_span(tree: &Tree, key: NodeId, value: NodeId) -> Option<Range<usize>> {
    let key = &tree.node(key).span;
    let end = if tree.is_null(value) && tree.node(value).span.is_empty() {
        key.end + tree.text().get(key.end..)?.find(':')? + 1
    } else {
        tree.text()
            .get(..content_end(tree, value))?
            .trim_end()
            .len()
    };
    Some(key.start..end)
}

fn with_entry(tree: &Tree, section: &str, name: &str, yaml: &str) -> Option<String> {
    let (text, root) = (tree.text(), tree.root());
    let entry = format!("{}: {yaml}", word(tree, name));
    let Some(heading) = key(tree, root, section) else {
        if tree.is_flow(root) {
            return prepended(tree, root, &format!("{}: {{{entry}}}", word(tree, section)));
        }
        let (line_break, first) = (new_line(tree, 0), tree.entries(root).first()?.0);
        let indent = " ".repeat(indent_of(tree, first));
        let end = if text.ends_with('\n') {
            ""
        } else {
            &line_break
        };
        return Some(format!(
            "{text}{end}{indent}{section}:{line_break}{indent}  {entry}{line_break}"
        ));
    };
    let mapping = unshared(tree, root, section)?;
    if let Some(old) = key(tree, mapping, name) {
        let end = tree.node(unshared(tree, mapping, name)?).span.end;
        return replaced(tree, tree.node(old).span.start..end, &entry);
    }
    if tree.is_flow(mapping) {
        return prepended(tree, mapping, &entry);
    }
    let first = tree.entries(mapping).first();
    let indent = first.map_or(indent_of(tree, heading) + 2, |it| indent_of(tree, it.0));
    let at = line_end(tree, tree.node(heading).span.end);
    replaced(tree, at..at, &(new_line(tree, indent) + &entry))
}

/// Adds the first entry to a mapping in braces.
fn prepended(tree: &Tree, mapping: NodeId, entry: &str) -> Option<String> {
    let comma = if tree.entries(mapping).is_empty() {
        ""
    } else {
        ", "
    };
    let at = tree.node(mapping).span.start + 1;
    replaced(tree, at..at, &format!("{entry}{comma}"))
}

/// Gives a list new items and keeps its comments, or returns `None` if that is not possible.
fn with_list(tree: &Tree, mapping: NodeId, name: &str, items: &[String]) -> Option<String> {
    let (text, list) = (tree.text(), unshared(tree, mapping, name)?);
    if tree.items(list).is_empty() || tree.is_flow(list) {
        let mut span = tree.node(list).span.clone();
        let mut new = flow(tree, items);
        if span.is_empty() {
            let after_key = tree.node(key(tree, mapping, name)?).span.end;
            let at = after_key + text.get(after_key..)?.find(':')? + 1;
            (span, new) = (at..at, format!(" {new}"));
        }
        let has_comment = text.get(span.clone())?.contains('#');
        return replaced(tree, span, &new).filter(|_| !has_comment);
    }
    let mut wanted = items.iter().peekable();
    let stays = |item: &NodeId| wanted.next_if(|it| *it == tree.key(*item)).is_some();
    let kept = Vec::from_iter(tree.items(list).iter().map(stays));
    with_items(tree, list, &kept, wanted.map(|it| word(tree, it)))
}

/// Removes the items of a list with dashes that are not `kept`, and appends others. The comments
/// before and after an item stay.
fn with_items(
    tree: &Tree,
    list: NodeId,
    kept: &[bool],
    added: impl Iterator<Item = String>,
) -> Option<String> {
    let (text, mut out, mut copied, mut indent) = (tree.text(), String::new(), 0, 0);
    for (item, is_kept) in tree.items(list).iter().zip(kept) {
        let span = tree.node(*item).span.start..content_end(tree, *item);
        let before = text.get(..span.start)?.trim_end_matches(' ');
        let dash = before.strip_suffix('-')?;
        let line = dash.trim_end_matches(' ');
        indent = dash.len() - line.len();
        if *is_kept {
            continue;
        }
        let end = line_end(tree, span.end);
        let comment = text.get(span.end..end)?.trim_start();
        let line = line.strip_suffix('\n')?;
        let kept = match comment {
            "" => line.trim_suffix('\r'),
            _ => dash,
        };
        out.extend([text.get(copied..kept.len())?, comment]);
        copied = end;
    }
    let end = line_end(tree, content_end(tree, list));
    out += text.get(copied..end)?;
    out.extend(added.map(|it| format!("{}- {it}", new_line(tree, indent))));
    Some(out + text.get(end..)?)
}

fn external(tree: &Tree) -> Option<NodeId> {
    unshared(tree, unshared(tree, tree.root(), "etcd")?, "external")
}

fn member(tree: &Tree, name: &str) -> Option<NodeId> {
    let mut members = tree
        .items(unshared(tree, tree.root(), "members")?)
        .iter()
        .copied();
    members.find(|member| {
        tree.get(*member, "name")
            .is_some_and(|it| tree.key(it.value) == name)
    })
}

/// Looks up a value that is not shared through an anchor, alias or merge key.
fn unshared(tree: &Tree, mapping: NodeId, name: &str) -> Option<NodeId> {
    let entry = tree.get(mapping, name)?;
    (!entry.shared && !tree.node(entry.value).anchored).then_some(entry.value)
}

fn key(tree: &Tree, mapping: NodeId, name: &str) -> Option<NodeId> {
    let mut keys = tree.entries(mapping).iter().map(|(key, _)| *key);
    keys.find(|key| tree.key(*key) == name)
}

/// Writes a key or a value. A file in JSON stays JSON, for the programs that wrote it.
fn word(tree: &Tree, text: &str) -> String {
    let is_json = tree.is_flow(tree.root());
    let style = if is_json {
        Style::DoubleQuoted
    } else {
        Style::Plain
    };
    quote_like(style, text, true)
}

fn flow(tree: &Tree, items: &[String]) -> String {
    let items: Vec<_> = items.iter().map(|it| word(tree, it)).collect();
    format!("[{}]", items.join(", "))
}

fn indent_of(tree: &Tree, key: NodeId) -> usize {
    let (text, start) = (tree.text(), tree.node(key).span.start);
    let line = text.get(..start).and_then(|it| it.rsplit('\n').next());
    line.map_or(0, |it| it.trim_start_matches('\u{feff}').chars().count())
}

fn line_end(tree: &Tree, offset: usize) -> usize {
    let rest = tree.text().get(offset..).unwrap_or_default();
    offset + rest.find(['\r', '\n']).unwrap_or(rest.len())
}

fn new_line(tree: &Tree, indent: usize) -> String {
    let is_crlf = tree.text().contains("\r\n");
    (if is_crlf { "\r\n" } else { "\n" }).to_owned() + &" ".repeat(indent)
}

fn replaced(tree: &Tree, range: Range<usize>, new: &str) -> Option<String> {
    let text = tree.text();
    Some([text.get(..range.start)?, new, text.get(range.end..)?].concat())
}

#[cfg(test)]
mod tests {
    use etcdha_model::{ClusterSpec, Topology};

    use super::*;

    #[test]
    fn a_member_is_added_to_a_list_of_any_style() {
        let head = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\n";
        let tail = "etcd: {version: 3.5.16}\n";
        let new = MemberSpec {
            ssh: Some("root@fd00::2".to_owned()),
            ..MemberSpec::new(
                "m2".parse().unwrap(),
                "10.0.0.2".parse().unwrap(),
                Topology::Stacked,
            )
        };
        for members in [
            "members:\n  - name: m1\n    address: 10.0.0.1 # old\n  # - name: m9\n",
            "members:\r\n- name: m1\r\n  address: 10.0.0.1\r\n",
            "members:\n- {name: m1, address: 10.0.0.1}\n",
            "members: [{name: m1, address: 10.0.0.1}]\n",
        ] {
            for text in [
                format!("{head}{members}{tail}"),
                format!("{head}{tail}{}", members.trim()),
            ] {
                let edited = with_new_member(&text, &new).unwrap();
                let mut expected = ClusterSpec::parse(&text).unwrap().spec;
                expected.members.push(new.clone());
                assert_eq!(
                    ClusterSpec::parse(&edited).unwrap().spec,
                    expected,
                    "{edited}"
                );
                assert_eq!(edited.matches('#').count(), text.matches('#').count());
            }
        }
    }

    #[test]
    fn the_flags_that_stay_keep_their_form_and_their_comments() {
        let stays =
            "etcd:\n  extraArgs:\n  # The disks are slow.\n  - name: a\n    value: '1' # ms\n";
        let text =
            format!("{stays}  - name: b\n    value: old\n  - {{name: c, value: x}}\nname: n\n");
        let settings = [("a", "1"), ("b", "new")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(
            with_extra_args(&text, &settings.into()).unwrap(),
            format!("{stays}  - {{name: b, value: \"new\"}}\nname: n\n")
        );
    }

    #[test]
    fn only_the_endpoints_change() {
        let text = "etcd:\n  external:\n    endpoints:\n    - https://a:2379\n    - https://b:2379\n    keyFile: /k\n";
        assert_eq!(
            external_endpoints(text),
            ["https://a:2379", "https://b:2379"]
        );
        let urls = ["https://[fd00::1]:2379".to_owned()];
        let edited = with_external_endpoints(text, &urls).unwrap();
        let end = "endpoints:\n    - \"https://[fd00::1]:2379\"\n    keyFile: /k\n";
        assert!(edited.ends_with(end), "{edited}");
        assert_eq!(with_external_endpoints(&edited, &urls), Some(edited));
        assert_eq!(with_external_endpoints("etcd: {local: {}}", &urls), None);
    }

    #[test]
    fn the_endpoints_for_http_follow_the_others() {
        let head = "etcd:\n  external:\n    endpoints: ['https://a:2379', 'https://b:2379']\n";
        let urls = ["https://b:2379", "https://c:2379"].map(str::to_owned);
        let cases: [(&[&str], &[&str]); 4] = [
            (&["a:2379", "b:2379"], &["b:2379", "c:2379"]),
            (&["a:2381", "b:2381"], &["b:2381"]),
            (&["a:2381"], &[]),
            (&["balancer:2379"], &["balancer:2379"]),
        ];
        for (before, after) in cases {
            let items = before.iter().map(|it| format!("    - https://{it}\n"));
            let items = String::from_iter(items);
            let text = format!("{head}    httpEndpoints:\n{items}    keyFile: /k\n");
            let edited = with_external_endpoints(&text, &urls).unwrap();
            assert_eq!(external_endpoints(&edited), urls);
            let after = Vec::from_iter(after.iter().map(|it| format!("https://{it}")));
            assert_eq!(external_list(&edited, "httpEndpoints"), after, "{edited}");
        }
        let edited = with_external_endpoints(head, &urls).unwrap();
        assert!(!edited.contains("httpEndpoints"), "{edited}");
    }

    #[test]
    fn a_setting_is_added_however_its_section_is_written() {
        for (before, after) in [
            ("a: 1", "a: 1\nb:\n  c: x\n"),
            (
                "b: # ü\n  # c: y\na: 1\n",
                "b: # ü\n  c: x\n  # c: y\na: 1\n",
            ),
            ("b:\r\n    d: 1\r\n", "b:\r\n    c: x\r\n    d: 1\r\n"),
            ("b:\n  c: 'y' # z\n", "b:\n  c: x # z\n"),
            ("  a: 1\n", "  a: 1\n  b:\n    c: x\n"),
            (r#"{"a": 1}"#, r#"{"b": {"c": "x"}, "a": 1}"#),
            (r#"{"b": {"d": 1}}"#, r#"{"b": {"c": "x", "d": 1}}"#),
            ("b: {}\n", "b: {c: x}\n"),
            ("b: {d: 1}\n", "b: {c: x, d: 1}\n"),
        ] {
            assert_eq!(with_setting(before, "b", "c", "x").as_deref(), Some(after));
        }
        assert_eq!(with_setting("a: &a {}\nb: *a\n", "b", "c", "x"), None);
    }

    #[test]
    fn an_entry_is_deleted_however_it_is_written() {
        for (before, section, after) in [
            ("a: 1\nx: true\nb: 2\n", None, "a: 1\nb: 2\n"),
            ("x:\r\na: 1\r\n", None, "a: 1\r\n"),
            ("a: 1\nx: 'y' # why\n", None, "a: 1\n# why\n"),
            ("x:\n- p\n- q\n\na: 1", None, "\na: 1"),
            ("x: |\n  p\na: 1", None, "a: 1"),
            ("a: 1\nx: [p]", None, "a: 1\n"),
            ("a: 1\n", Some("s"), "a: 1\n"),
            ("s:\n  x: 1\n  b: 2\n", Some("s"), "s:\n  b: 2\n"),
            ("s:\n  x: 1\na: 1\n", Some("s"), "a: 1\n"),
            ("s: {b: 2, x: 1}\n", Some("s"), "s: {b: 2}\n"),
            ("{\n \"x\": 1,\n \"a\": 1\n}", None, "{\n \"a\": 1\n}"),
            ("{\n \"a\": 1,\n \"x\": 1\n}", None, "{\n \"a\": 1\n}"),
        ] {
            let found = with_scalar(before, section, "x", None);
            assert_eq!(found.as_deref(), Some(after), "{before}");
        }
        assert_eq!(with_scalar("x: &a 1\nb: *a\n", None, "x", None), None);
    }

    #[test]
    fn a_member_moves_however_it_is_written() {
        let moved = |member: &str| {
            let head = "members: # all\n- {name: m1, address: 10.0.0.1}\n";
            let [new, old] = ["10.0.0.9", "10.0.0.2"].map(|it| it.parse().unwrap());
            let text = with_addresses(&format!("{head}{member}"), "m2", new, &[old])?;
            Some(text.strip_prefix(head).unwrap().to_owned())
        };
        for (before, after) in [
            (
                "- {name: m2, address: 10.0.0.2}",
                "- {name: m2, address: 10.0.0.9, extraAddresses: [10.0.0.2]}",
            ),
            (
                "- address: '10.0.0.2' # ü\r\n  name: m2\r\n",
                "- address: '10.0.0.9' # ü\r\n  extraAddresses: [10.0.0.2]\r\n  name: m2\r\n",
            ),
            (
                "- name: m2\n  extraAddresses:\n  - 10.0.0.9\n  address: 10.0.0.2",
                "- name: m2\n  extraAddresses:\n  - 10.0.0.2\n  address: 10.0.0.9",
            ),
            (
                "- name: m2\n  address: 10.0.0.2\n  extraAddresses:\n    # a\n    - 10.0.0.9  # b\n",
                "- name: m2\n  address: 10.0.0.9\n  extraAddresses:\n    # a\n    # b\n    - 10.0.0.2\n",
            ),
            (
                "- name: m2\n  extraAddresses: # a\n  address: 10.0.0.2",
                "- name: m2\n  extraAddresses: [10.0.0.2] # a\n  address: 10.0.0.9",
            ),
            (
                "- {name: m2, address: 10.0.0.2, extraAddresses: [] }",
                "- {name: m2, address: 10.0.0.9, extraAddresses: [10.0.0.2] }",
            ),
        ] {
            assert_eq!(moved(before).as_deref(), Some(after));
        }
        assert_eq!(moved("- {name: m2, address: &a 10.0.0.2, ssh: *a}"), None);
        let comment = "- {name: m2, address: 10.0.0.2, extraAddresses: [ # a\n  10.0.0.9]}";
        assert_eq!(moved(comment), None);
    }

    #[test]
    fn a_file_in_json_stays_json() {
        let [new, old] = ["10.0.0.9", "10.0.0.2"].map(|it| it.parse().unwrap());
        let text = r#"{"members": [{"name": "m2", "address": "10.0.0.2"}]}"#;
        let text = with_addresses(text, "m2", new, &[old]).unwrap();
        let text = with_addresses(&text, "m2", old, &[new]).unwrap();
        let text = with_ca(&text, "/c", "/k").unwrap();
        let expected = serde_json::json!({
            "pki": {"ca": {"cert": "/c", "key": "/k"}},
            "members": [{"name": "m2", "address": "10.0.0.2", "extraAddresses": ["10.0.0.9"]}],
        });
        assert_eq!(serde_json::from_str(&text).ok(), Some(expected), "{text}");
    }
}
