//! Edits the addresses that are stored outside their hosts: in kubeadm's
//! ClusterConfiguration and in the cluster file.
//!
//! Invariant: no other byte changes. Values with anchors or aliases are not edited.

use std::net::IpAddr;
use std::ops::Range;

use super::yaml::{NodeId, Style, Tree, parse, quote_like};

/// `etcd.external.endpoints` of a ClusterConfiguration; empty if etcd is local.
pub fn external_endpoints(text: &str) -> Vec<String> {
    let found = parse(text.as_bytes()).ok().and_then(|tree| {
        let list = tree.get(external(&tree)?, "endpoints")?.value;
        Some(
            tree.items(list)
                .iter()
                .map(|url| tree.key(*url).to_owned())
                .collect(),
        )
    });
    found.unwrap_or_default()
}

/// Returns the ClusterConfiguration with these external endpoints.
pub fn with_external_endpoints(text: &str, urls: &[String]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let range = list_range(&tree, external(&tree)?, "endpoints")?;
    let edited = replaced(&tree, range, &format!(": {}", flow(urls)))?;
    (external_endpoints(&edited) == urls).then_some(edited)
}

/// Returns the cluster file with new addresses for a member.
pub fn with_addresses(text: &str, name: &str, address: IpAddr, extra: &[IpAddr]) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let member = member(&tree, name)?;
    let old = tree.node(unshared(&tree, member, "address")?).span.clone();
    let new = quote_like(Style::Plain, &address.to_string(), true);
    let extra: Vec<_> = extra.iter().map(ToString::to_string).collect();
    let extra = format!(": {}", flow(&extra));
    let (range, list) = match tree.get(member, "extraAddresses") {
        Some(_) => (list_range(&tree, member, "extraAddresses")?, extra),
        None if tree.is_flow(member) => (old.end..old.end, format!(", extraAddresses{extra}")),
        None => {
            let indent = tree.position(key(&tree, member, "address")?).column;
            let indent = " ".repeat(indent.saturating_sub(1));
            let rest = tree.text().get(old.end..)?;
            let end = old.end + rest.find(['\r', '\n']).unwrap_or(rest.len());
            let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
            (
                end..end,
                format!("{line_break}{indent}extraAddresses{extra}"),
            )
        }
    };
    let mut edits = [(old, new), (range, list)];
    edits.sort_by_key(|(range, _)| range.start);
    let [(first, first_text), (second, second_text)] = edits;
    let between = tree.text().get(first.end..second.start)?;
    replaced(
        &tree,
        first.start..second.end,
        &format!("{first_text}{between}{second_text}"),
    )
}

/// Returns the cluster file with `name` set in a top-level section, which may be missing or empty.
pub fn with_setting(text: &str, section: &str, name: &str, value: &str) -> Option<String> {
    with_entry(text, section, name, &quote_like(Style::Plain, value, true))
}

/// Returns the cluster file with `pki.ca` set.
pub fn with_ca(text: &str, cert: &str, key: &str) -> Option<String> {
    let [cert, key] = [cert, key].map(|path| quote_like(Style::Plain, path, true));
    with_entry(text, "pki", "ca", &format!("{{cert: {cert}, key: {key}}}"))
}

fn with_entry(text: &str, section: &str, name: &str, yaml: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let entry = format!("{name}: {yaml}");
    let Some(heading) = key(&tree, tree.root(), section) else {
        let end = if text.ends_with('\n') { "" } else { line_break };
        return Some(format!(
            "{text}{end}{section}:{line_break}  {entry}{line_break}"
        ));
    };
    let mapping = unshared(&tree, tree.root(), section)?;
    if let Some(old) = key(&tree, mapping, name) {
        let end = tree.node(unshared(&tree, mapping, name)?).span.end;
        return replaced(&tree, tree.node(old).span.start..end, &entry);
    }
    let first = tree.entries(mapping).first().map(|(key, _)| *key);
    let (at, new) = if tree.is_flow(mapping) {
        let comma = if first.is_some() { ", " } else { "" };
        (tree.node(mapping).span.start + 1, entry + comma)
    } else {
        let indent = first.map_or(2, |key| tree.position(key).column.saturating_sub(1));
        let start = tree.node(heading).span.end;
        let rest = tree.text().get(start..)?;
        let end = start + rest.find(['\r', '\n']).unwrap_or(rest.len());
        (end, format!("{line_break}{}{entry}", " ".repeat(indent)))
    };
    replaced(&tree, at..at, &new)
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

/// The byte range from the colon to the end of the list.
fn list_range(tree: &Tree, mapping: NodeId, name: &str) -> Option<Range<usize>> {
    let list = unshared(tree, mapping, name)?;
    let last = if tree.is_flow(list) {
        list
    } else {
        *tree.items(list).last()?
    };
    Some(tree.node(key(tree, mapping, name)?).span.end..tree.node(last).span.end)
}

fn flow(items: &[String]) -> String {
    let items: Vec<_> = items
        .iter()
        .map(|it| quote_like(Style::Plain, it, true))
        .collect();
    format!("[{}]", items.join(", "))
}

fn replaced(tree: &Tree, range: Range<usize>, new: &str) -> Option<String> {
    let text = tree.text();
    Some([text.get(..range.start)?, new, text.get(range.end..)?].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_endpoints_change() {
        let text = "etcd:\n  external:\n    endpoints:\n    - https://a:2379\n    - https://b:2379\n    keyFile: /k\n";
        assert_eq!(
            external_endpoints(text),
            ["https://a:2379", "https://b:2379"]
        );
        let urls = ["https://[fd00::1]:2379".to_owned()];
        let edited = with_external_endpoints(text, &urls).unwrap();
        assert!(edited.ends_with("]\n    keyFile: /k\n"), "{edited}");
        assert_eq!(with_external_endpoints(&edited, &urls), Some(edited));
        assert_eq!(with_external_endpoints("etcd: {local: {}}", &urls), None);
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
            ("b: {}\n", "b: {c: x}\n"),
            ("b: {d: 1}\n", "b: {c: x, d: 1}\n"),
        ] {
            assert_eq!(with_setting(before, "b", "c", "x").as_deref(), Some(after));
        }
        assert_eq!(with_setting("a: &a {}\nb: *a\n", "b", "c", "x"), None);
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
                "- address: 10.0.0.9 # ü\r\n  extraAddresses: [10.0.0.2]\r\n  name: m2\r\n",
            ),
            (
                "- name: m2\n  extraAddresses:\n  - 10.0.0.9\n  address: 10.0.0.2",
                "- name: m2\n  extraAddresses: [10.0.0.2]\n  address: 10.0.0.9",
            ),
            (
                "- {name: m2, address: 10.0.0.2, extraAddresses: [] }",
                "- {name: m2, address: 10.0.0.9, extraAddresses: [10.0.0.2] }",
            ),
        ] {
            assert_eq!(moved(before).as_deref(), Some(after));
        }
        assert_eq!(moved("- {name: m2, address: &a 10.0.0.2, ssh: *a}"), None);
    }
}
