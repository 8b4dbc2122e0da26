//! Edits the members and the settings of a cluster file, and keeps all its other bytes.

use std::net::IpAddr;

use etcdha_model::MemberSpec;
use serde_json::{Value, json};

use super::EtcdSettings;
use super::patch::content_end;
use super::yaml::edit::{
    Typed, flow, indent_of, key, line_end, new_line, prepended, replaced, unshared, with_entry,
    with_items, with_list, with_value, without_entry, without_key, word,
};
use super::yaml::{NodeId, NodeKind, Tree, Yaml, parse, quote_like, write_flow};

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
