//! Tests of whole plans, and the host that the tests of their parts begin with.

use std::time::Duration;

use etcdha_host::node::check::{Module, NodeFacts, Roles, Setting, SwapPolicy};
use etcdha_host::probe::{Clock, ProbeReport};

use super::*;

const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
    etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11}\n- {name: m2, address: 10.0.0.12}\n";

pub(crate) fn spec() -> ClusterSpec {
    ClusterSpec::parse(FILE).unwrap().spec
}

fn setting(name: &str, found: Option<&str>, is_kept: bool) -> Setting {
    Setting {
        name: name.to_owned(),
        required: "1",
        found: found.map(str::to_owned),
        is_persistent: is_kept,
        overridden_by: None,
    }
}

/// A host that needs every change.
pub(crate) fn fresh() -> HostToPrepare {
    let fstab = "/dev/sda1 / ext4 defaults 0 1\n/swap.img none swap sw 0 0\n";
    HostToPrepare {
        checked: CheckedHost {
            name: "m1".parse().unwrap(),
            addresses: BTreeMap::new(),
            roles: Roles {
                pods: true,
                ..Roles::default()
            },
            facts: NodeFacts {
                swaps: vec!["/swap.img".into()],
                fstab_swaps: vec!["/swap.img none swap sw 0 0".into()],
                swap_units: vec!["dev-zram0.swap".into()],
                modules: vec![Module {
                    name: "br_netfilter",
                    is_loaded: false,
                    is_persistent: false,
                }],
                settings: vec![
                    setting("net.ipv4.ip_forward", Some("0"), false),
                    setting("net.bridge.bridge-nf-call-iptables", None, false),
                ],
                ..NodeFacts::default()
            },
            clock: Clock {
                ahead: 0,
                uncertainty: Duration::ZERO,
            },
            probe: ProbeReport {
                names: vec![vec![[127, 0, 1, 1].into()], Vec::new()],
                ..ProbeReport::default()
            },
            names: ["m1", "m2"]
                .map(|name| (name.to_owned(), name.parse().unwrap()))
                .into(),
            servers: Vec::new(),
        },
        has_name_problems: true,
        modes: BTreeMap::new(),
        masked: Vec::new(),
        modules: None,
        settings: None,
        fstab: fstab.into(),
        hosts: Some(b"127.0.1.1 m1\n".to_vec()),
    }
}

pub(super) fn render_host(host: &HostToPrepare) -> String {
    render(&plan(&spec(), std::slice::from_ref(host)).unwrap())
}

pub(crate) fn render(plan: &Plan) -> String {
    let lines = plan.steps.iter().map(|step| match &step.action {
        Action::WriteFile(file) => format!("{}\n{}", file.path.display(), file.contents),
        other => format!("{other}\n"),
    });
    lines.collect()
}

#[test]
fn a_fresh_host_gets_all_of_it_now_and_for_each_start() {
    insta::assert_snapshot!(render_host(&fresh()), @r"
    /etc/modules-load.d/90-etcdha-node.conf
    # Written by etcdha node prepare.
    br_netfilter
    load the module br_netfilter
    /etc/sysctl.d/90-etcdha-node.conf
    # Written by etcdha node prepare.
    net.ipv4.ip_forward = 1
    net.bridge.bridge-nf-call-iptables = 1
    set net.ipv4.ip_forward to 1
    /etc/fstab
    /dev/sda1 / ext4 defaults 0 1
    # switched off by etcdha: /swap.img none swap sw 0 0
    /etc/systemd/system/dev-zram0.swap.d/90-etcdha-node.conf
    # Written by etcdha node prepare.
    [Unit]
    ConditionPathExists=!/
    turn off swap at /swap.img
    /etc/hosts
    127.0.1.1 m1
    # BEGIN etcdha nodes (written by etcdha; changes are lost)
    10.0.0.12 m2
    # END etcdha nodes
    ");
}

#[test]
fn a_prepared_host_and_one_without_pods_are_left_alone() {
    let mut host = fresh();
    host.checked.facts = NodeFacts {
        settings: vec![setting("net.ipv4.ip_forward", Some("1"), true)],
        ..NodeFacts::default()
    };
    host.has_name_problems = false;
    assert_eq!(render_host(&host), "");
    let mut etcd_alone = fresh();
    etcd_alone.checked.roles.pods = false;
    etcd_alone.checked.facts.modules.clear();
    etcd_alone.checked.facts.settings.clear();
    etcd_alone.has_name_problems = false;
    assert_eq!(render_host(&etcd_alone), "");
}

#[test]
fn conflicting_configuration_by_others_is_refused() {
    let refused = |host: HostToPrepare| plan(&spec(), &[host]).unwrap_err().id.as_str();
    let mut overruled = fresh();
    overruled.checked.facts.settings[0].overridden_by = Some("/etc/sysctl.conf".into());
    assert_eq!(refused(overruled), "setting-overruled");
    let mut taken = fresh();
    taken.hosts = Some(b"10.9.9.9 m2\n".to_vec());
    taken.checked.probe.names[1] = vec![[10, 9, 9, 9].into()];
    assert_eq!(refused(taken), "hosts-name-taken");
    let mut broken_block = fresh();
    broken_block.hosts = Some(b"# END etcdha nodes\n".to_vec());
    assert_eq!(refused(broken_block), "hosts-block-torn");
    let mut masked = fresh();
    masked.masked = vec![SETTINGS_FILE];
    assert_eq!(refused(masked), "file-masked");
    let mut unknown = fresh();
    unknown.checked.facts.swap_policy = SwapPolicy::Unknown("/config.yaml".into());
    assert_eq!(refused(unknown), "swap-policy-unknown");
}
