//! Lints a KubeProxyConfiguration, whether in a kubeadm file, in a ConfigMap or on its own.

use std::net::IpAddr;

use ipnet::IpNet;

use super::rule::Rule;
use super::sink::{Location, Sink};
use super::{Expected, NEEDS_CLUSTER};
use crate::yaml::{self, Tree};

/// Checks only the file's kube-proxy documents, because a kubelet's also has a `mode`.
pub(super) fn check(index: usize, sink: &mut Sink<'_>) {
    let Some(expected) = sink.expected.filter(|it| !it.vips.is_empty()) else {
        return sink.mark_unchecked(index, NEEDS_CLUSTER);
    };
    sink.mark_checked(index);
    for (first_line, tree) in configurations(&sink.files[index].text) {
        check_one(&tree, Location::new(index, first_line), expected, sink);
    }
}

/// Finds the configurations among a file's documents and in its ConfigMaps, with their first lines.
pub(super) fn configurations(text: &str) -> Vec<(usize, Tree)> {
    let lines: Vec<_> = text.lines().collect();
    let (mut found, mut first_line) = (Vec::new(), 1);
    for document in lines.split(|line| line.starts_with("---")) {
        if let Ok(tree) = yaml::parse(document.join("\n").as_bytes()) {
            let data = tree.get(tree.root(), "data").into_iter();
            for (key, value) in data.flat_map(|it| tree.entries(it.value)) {
                let inner = yaml::parse(tree.key(*value).as_bytes()).ok();
                found.extend(inner.map(|it| (first_line + tree.position(*key).line, it)));
            }
            found.push((first_line, tree));
        }
        first_line += document.len() + 1;
    }
    found.retain(|(_, tree)| has(tree, "kind", "KubeProxyConfiguration"));
    found
}

fn has(tree: &Tree, key: &str, value: &str) -> bool {
    tree.get(tree.root(), key)
        .is_some_and(|it| tree.key(it.value) == value)
}

fn check_one(tree: &Tree, begin: Location, expected: &Expected, sink: &mut Sink<'_>) {
    if !has(tree, "mode", "ipvs") {
        return;
    }
    let entry = |mapping, name| {
        tree.entries(mapping)
            .iter()
            .find(|(key, _)| tree.key(*key) == name)
    };
    let ipvs = entry(tree.root(), "ipvs");
    let list = ipvs.and_then(|(_, ipvs)| entry(*ipvs, "excludeCIDRs"));
    let items = list.iter().flat_map(|(_, list)| tree.items(*list));
    let excluded: Vec<IpNet> = items.filter_map(|it| tree.key(*it).parse().ok()).collect();
    let line = list
        .or(ipvs)
        .map_or(0, |(key, _)| tree.position(*key).line - 1);
    let missing = |vip: &&IpAddr| !excluded.iter().any(|net| net.contains(*vip));
    for vip in expected.vips.iter().filter(missing) {
        let prefix = if vip.is_ipv4() { 32 } else { 128 };
        let what = format!("excludeCIDRs lacks {vip}/{prefix}");
        sink.report(
            Rule::ExcludeCidrs,
            Location::new(begin.file, begin.line + line),
            what,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_found_however_it_is_written() {
        for (text, line) in [
            (
                "\u{feff}kind: 'KubeProxyConfiguration' # ours\r\nmode: ipvs # fast\r\n",
                1,
            ),
            (r#"{"kind": "KubeProxyConfiguration", "mode": "ipvs"}"#, 1),
            (
                "a: b\n---\ndata:\n  config.conf: |\n    {kind: KubeProxyConfiguration, mode: ipvs}",
                5,
            ),
        ] {
            let found = configurations(text);
            assert!(
                matches!(&found[..], [(at, tree)] if *at == line && has(tree, "mode", "ipvs")),
                "{text}"
            );
        }
        assert!(configurations("# KubeProxyConfiguration\nmode: ipvs").is_empty());
    }
}
