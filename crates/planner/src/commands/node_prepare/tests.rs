//! Tests of whole plans, and the host that the tests of their parts begin with.

use etcdha_examples::{setting, unprepared_host};
use etcdha_inventory::node_setup::KernelState;
use etcdha_model::host::{SETTINGS_FILE, SwapPolicy};

use super::*;

const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
    etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11}\n- {name: m2, address: 10.0.0.12}\n";

pub(super) fn spec() -> ClusterSpec {
    ClusterSpec::parse(FILE).unwrap().spec
}

pub(super) fn render_host(host: &HostToPrepare) -> String {
    render(&plan(&spec(), std::slice::from_ref(host)).unwrap())
}

pub(super) fn render(plan: &Plan) -> String {
    let lines = plan.steps.iter().map(|step| match &step.action {
        Action::WriteFile(file) => format!("{}\n{}", file.path.display(), file.contents),
        other => format!("{other}\n"),
    });
    lines.collect()
}

#[test]
fn a_fresh_host_gets_all_of_it_now_and_for_each_start() {
    insta::assert_snapshot!(render_host(&unprepared_host()), @r"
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
    let mut host = unprepared_host();
    host.kernel = KernelState {
        settings: vec![setting("net.ipv4.ip_forward", Some("1"), true)],
        ..KernelState::default()
    };
    host.has_name_problems = false;
    assert_eq!(render_host(&host), "");
    let mut etcd_alone = unprepared_host();
    etcd_alone.runs_pods = false;
    etcd_alone.kernel.modules.clear();
    etcd_alone.kernel.settings.clear();
    etcd_alone.has_name_problems = false;
    assert_eq!(render_host(&etcd_alone), "");
}

#[test]
fn conflicting_configuration_by_others_is_refused() {
    let refused = |host: HostToPrepare| plan(&spec(), &[host]).unwrap_err().id.as_str();
    let mut overruled = unprepared_host();
    overruled.kernel.settings[0].overridden_by = Some("/etc/sysctl.conf".into());
    assert_eq!(refused(overruled), "setting-overruled");
    let mut taken = unprepared_host();
    taken.hosts = Some(b"10.9.9.9 m2\n".to_vec());
    taken.names[1].addresses = vec![[10, 9, 9, 9].into()];
    assert_eq!(refused(taken), "hosts-name-taken");
    let mut broken_block = unprepared_host();
    broken_block.hosts = Some(b"# END etcdha nodes\n".to_vec());
    assert_eq!(refused(broken_block), "hosts-block-torn");
    let mut masked = unprepared_host();
    masked.masked = vec![SETTINGS_FILE];
    assert_eq!(refused(masked), "file-masked");
    let mut without_module = unprepared_host();
    without_module.kernel.modules[0].is_installed = false;
    let refusal = plan(&spec(), &[without_module]).unwrap_err();
    assert!(refusal.fix.contains("kernel-modules-extra-$(uname -r)"));
    let mut unknown = unprepared_host();
    unknown.kernel.swap_policy = SwapPolicy::Unknown("/config.yaml".into());
    assert_eq!(refused(unknown), "swap-policy-unknown");
}
