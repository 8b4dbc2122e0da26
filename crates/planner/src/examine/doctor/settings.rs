//! The rules of `doctor` for the settings that the members run with.

use crate::request::WorkflowRequest;
use std::collections::BTreeMap;

use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_model::{ClusterSpec, NodeName, Scheme, Topology};
use etcdha_pki::PEER_NAME_FLAG;

use crate::Request;
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::plain_etcd::{RETENTION_FLAG, lacking_on_members, running_members};

const NO_COMPACTION: &str =
    "no member compacts the history, so the database grows with every write";

/// The settings that make a member answer differently from its peers, each with its default.
const SHARED: [(&str, &str); 6] = [
    ("enable-v2", "false"),
    ("heartbeat-interval", "100"),
    ("election-timeout", "1000"),
    ("max-request-bytes", "1572864"),
    ("max-txn-ops", "128"),
    ("auto-compaction-retention", "0"),
];

pub(super) fn findings(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let members = running_members(inventory, spec);
    let mut found = Vec::from_iter(plain_http(&members));
    let lacking = lacking_on_members(inventory, spec);
    let add_lacking = || Request::ApplySettings { names: Vec::new() };
    if lacking.contains_key(RETENTION_FLAG) {
        let finding = Finding::new(FindingId::NoCompaction, NO_COMPACTION);
        found.push(
            finding
                .with_danger(Danger::Warning)
                .with_request(add_lacking()),
        );
    } else if spec.control_planes().next().is_none() {
        // An apiserver compacts every five minutes by itself.
        found.extend(no_compaction(&members));
    }
    if lacking.contains_key(PEER_NAME_FLAG) {
        let message =
            "the peer port accepts the certificate of any application, and checks no user";
        found.push(Finding::new(FindingId::PeerPortOpen, message).with_request(add_lacking()));
    }
    found.extend(data_unknown_to_kubeadm(inventory, spec, &members));
    found.extend(
        SHARED
            .iter()
            .filter_map(|(flag, default)| difference(&members, flag, default)),
    );
    found
}

/// Returns the value of a flag, or `None` if the member's files don't determine it.
fn value<'a>(setup: &'a EtcdSetup, flag: &str, default: &'a str) -> Option<&'a str> {
    let is_unknown = setup.unresolved.iter().any(|unresolved| unresolved == flag);
    (!is_unknown).then(|| setup.value(flag).unwrap_or(default))
}

fn plain_http(members: &[(&NodeName, &EtcdSetup)]) -> Option<Finding> {
    let is_open = |flag: &str| {
        let mut urls = members.iter().flat_map(|(_, setup)| setup.urls(flag));
        urls.any(|url| url.scheme == Scheme::Http && !url.host.is_loopback())
    };
    let enable = Fix::request(WorkflowRequest::EnableTls { close_plain: false });
    let (whom, fix) = match (is_open("listen-client-urls"), is_open("listen-peer-urls")) {
        (false, false) => return None,
        (true, false) => {
            let close = WorkflowRequest::EnableTls { close_plain: true };
            (
                "clients",
                enable.then(format!("move the clients to https, and run {close}")),
            )
        }
        (false, true) => ("peers", enable),
        (true, true) => ("clients and peers", enable),
    };
    let message =
        format!("etcd accepts {whom} without TLS, so its traffic can be read on the network");
    Some(Finding::new(FindingId::PlainHttp, message).with_fix(fix))
}

fn no_compaction(members: &[(&NodeName, &EtcdSetup)]) -> Option<Finding> {
    let never_compacts =
        |(_, setup): &(_, &EtcdSetup)| value(setup, "auto-compaction-retention", "0") == Some("0");
    if members.is_empty() || !members.iter().all(never_compacts) {
        return None;
    }
    let finding = Finding::new(FindingId::NoCompaction, NO_COMPACTION).with_fix_if(
        "unless a client compacts",
        "add {name: auto-compaction-retention, value: 8h} to the list etcd.extraArgs",
    );
    Some(finding.with_request(Request::ApplySettings { names: Vec::new() }))
}

/// kubeadm has one data directory for all masters, and writes it into each manifest again.
fn data_unknown_to_kubeadm(
    inventory: &Inventory,
    spec: &ClusterSpec,
    members: &[(&NodeName, &EtcdSetup)],
) -> Vec<Finding> {
    let kubernetes = inventory.kubernetes.known();
    let Some(expected) = kubernetes.and_then(|view| view.kubeadm_data_dir.as_ref()) else {
        return Vec::new();
    };
    let finding = |(name, setup): &(&NodeName, &EtcdSetup)| {
        let is_stacked = spec.topology_of(spec.member(name)?) == Topology::Stacked;
        let used = setup.file("data-dir")?;
        if !is_stacked || setup.unit.is_some() || used == expected {
            return None;
        }
        let (used, expected) = (used.display(), expected.display());
        let message = format!(
            "{name} keeps its data in {used}, but after `kubeadm upgrade` it would use {expected}"
        );
        let fix = format!(
            "give kubeadm upgrade on {name} a patch that keeps the directory (--patches), or pass \
             --etcd-upgrade=false"
        );
        let finding = Finding::new(FindingId::UpgradeWouldMoveData, message);
        Some(finding.on(name.as_str()).with_fix(fix))
    };
    members.iter().filter_map(finding).collect()
}

fn difference(members: &[(&NodeName, &EtcdSetup)], flag: &str, default: &str) -> Option<Finding> {
    let mut names_by_value: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, setup) in members {
        if let Some(value) = value(setup, flag, default) {
            names_by_value
                .entry(value.to_lowercase())
                .or_default()
                .push(name.as_str());
        }
    }
    if names_by_value.len() < 2 {
        return None;
    }
    let values = names_by_value
        .iter()
        .map(|(value, names)| format!("{value} on {}", names.join(", ")));
    let message = format!("--{flag} is {}", Vec::from_iter(values).join(", but "));
    let finding = Finding::new(FindingId::SettingsDiffer, message)
        .with_fix(format!("give {flag} the right value in etcd.extraArgs"));
    Some(finding.with_request(Request::ApplySettings { names: Vec::new() }))
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{KUBEADM_POD, POD, inventory, setup_of, spec_of, view};
    use etcdha_inventory::{Fact, KubernetesView};
    use etcdha_model::Role;

    use super::*;

    /// Returns the messages for three members without Kubernetes, each with these flags.
    fn messages(flags: [&str; 3]) -> Vec<String> {
        let mut spec = spec_of(3);
        for member in &mut spec.members {
            member.roles.remove(&Role::ControlPlane);
        }
        let mut inventory = inventory(&spec, view(&[(1, true), (2, true), (3, true)]), POD);
        for (host, flags) in inventory.hosts.iter_mut().zip(flags) {
            let lines: String = flags
                .split_whitespace()
                .map(|flag| format!("    - {flag}\n"))
                .collect();
            host.setup = Fact::Known(setup_of(&format!("{POD}{lines}")));
        }
        let found = findings(&inventory, &spec).into_iter();
        found.map(|finding| finding.message).collect()
    }

    #[test]
    fn a_data_directory_that_kubeadm_would_replace_is_named() {
        let spec = spec_of(3);
        let mut inventory = inventory(&spec, view(&[(1, true)]), KUBEADM_POD);
        let moved = KUBEADM_POD.replace("/var/lib/etcd", "/data/etcd");
        inventory.hosts[1].setup = Fact::Known(setup_of(&moved));
        inventory.kubernetes = Fact::Known(KubernetesView {
            kubeadm_data_dir: Some("/var/lib/etcd".into()),
            ..KubernetesView::default()
        });
        let found = findings(&inventory, &spec).into_iter();
        assert_eq!(
            Vec::from_iter(found.map(|finding| finding.message)),
            [
                "m2 keeps its data in /data/etcd, but after `kubeadm upgrade` it would use /var/lib/etcd"
            ]
        );
    }

    const COMPACTS: &str = "--auto-compaction-retention=1h";

    #[test]
    fn a_default_that_is_spelled_out_and_plain_http_on_loopback_are_fine() {
        let spelled_out =
            format!("{COMPACTS} --enable-v2=False --listen-client-urls=http://127.0.0.1:2379");
        assert_eq!(messages([COMPACTS, &spelled_out, COMPACTS]), [""; 0]);
    }

    #[test]
    fn each_rule_names_what_it_has_found() {
        assert!(messages([""; 3])[0].starts_with("no member compacts"));
        let odd = format!("{COMPACTS} --enable-v2=true --listen-peer-urls=http://10.0.0.12:2380");
        let found = messages([COMPACTS, &odd, COMPACTS]);
        assert!(
            found[0].starts_with("etcd accepts peers without TLS"),
            "{found:?}"
        );
        assert_eq!(
            found[1..],
            ["--enable-v2 is false on m1, m3, but true on m2"]
        );
    }
}
