//! Lints a KubeProxyConfiguration, whether in a kubeadm file, in a ConfigMap or on its own.
//!
//! The two relevant keys are found by scanning lines instead of parsing YAML, because the
//! configuration may be a string inside another document.

use std::net::IpAddr;

use ipnet::IpNet;

use super::rule::EXCLUDE_CIDRS;
use super::sink::{Location, Sink};
use super::{Expected, NEEDS_CLUSTER};

/// Checks only the file's kube-proxy documents, because a kubelet's also has a `mode`.
pub(super) fn check(index: usize, sink: &mut Sink<'_>) {
    let Some(expected) = sink.expected.filter(|it| !it.vips.is_empty()) else {
        return sink.mark_unchecked(index, NEEDS_CLUSTER);
    };
    sink.mark_checked(index);
    let lines: Vec<_> = sink.files[index].text.lines().collect();
    let mut before = 0;
    for document in lines.split(|line| line.starts_with("---")) {
        if document
            .iter()
            .any(|line| line.contains("KubeProxyConfiguration"))
        {
            self::document(document, Location::new(index, before + 1), expected, sink);
        }
        before += document.len() + 1;
    }
}

/// Checks one document, whose first line is `begin`.
fn document(lines: &[&str], begin: Location, expected: &Expected, sink: &mut Sink<'_>) {
    let value = |line: &str, key: &str| -> Option<String> {
        let rest = line
            .trim()
            .strip_prefix(key)?
            .trim_start()
            .strip_prefix(':')?;
        Some(rest.trim().trim_matches(['"', '\'']).to_owned())
    };
    let mode = lines.iter().find_map(|line| value(line, "mode"));
    if mode.as_deref() != Some("ipvs") {
        return;
    }
    let find = |key: &str| lines.iter().position(|line| line.trim().starts_with(key));
    let at = find("excludeCIDRs:");
    let excluded = at.map(|at| networks(&lines[at..])).unwrap_or_default();
    let line = at.or_else(|| find("ipvs:"));
    let missing = |vip: &&IpAddr| !excluded.iter().any(|net| net.contains(*vip));
    for vip in expected.vips.iter().filter(missing) {
        let prefix = if vip.is_ipv4() { 32 } else { 128 };
        let what = format!("excludeCIDRs lacks {vip}/{prefix}");
        let at = Location::new(begin.file, begin.line + line.unwrap_or(0));
        sink.report(EXCLUDE_CIDRS, at, what);
    }
}

/// The networks under `excludeCIDRs:`, as a flow or block sequence.
fn networks(lines: &[&str]) -> Vec<IpNet> {
    let mut lines = lines.iter();
    let first = lines.next().copied().unwrap_or_default();
    let rest = first.split_once(':').map_or("", |(_, rest)| rest);
    let inline = rest.trim().trim_matches(['[', ']']).split(',');
    let listed = lines.map_while(|line| line.trim().strip_prefix("- "));
    let texts = inline.chain(listed);
    let texts = texts.map(|text| text.trim().trim_matches(['"', '\'']));
    texts.filter_map(|text| text.parse().ok()).collect()
}
