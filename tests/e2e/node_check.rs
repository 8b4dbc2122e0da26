//! Hosts are checked and prepared by ssh, before anything runs there.

use std::fs;
use std::path::{Path, PathBuf};

use etcdha_testbed::{Bed, BedConfig, Host, HostConfig, wait};
use serde_json::Value;

use crate::member_add::run::Run;
use crate::operator;
use crate::support::{PROGRAM, TIMEOUT, json};

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
pub(crate) const SETTINGS: &str = "/etc/sysctl.d/90-etcdha-node.conf";

/// A host with its own copies of the directories that `node prepare` writes to.
pub(crate) fn host_to_prepare(name: &str) -> HostConfig {
    let host = HostConfig::named(name).private("/etc/sysctl.d");
    host.private("/etc/modules-load.d")
}

/// Two hosts and an operator's directory.
fn set_up() -> (Bed, PathBuf) {
    let [m1, m2] = ["m1", "m2"].map(host_to_prepare);
    let config = BedConfig::new(PROGRAM).host(m1).host(m2);
    let bed = Bed::new(config).unwrap();
    let dir = bed.scratch().unwrap();
    operator::use_ssh(&dir, bed.hosts());
    let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    etcd: {version: 3.5.16}\nmembers:\n"
        .to_owned();
    for host in bed.hosts() {
        let (name, address, root) = (host.name(), host.address(), host.root());
        let root = root.display();
        text += &format!("- name: {name}\n  address: {address}\n  root: {root}\n");
        // A load balancer's address, which must not be resolved as a name.
        text += "  extraNames: [203.0.113.100]\n";
    }
    operator::declare(&dir, bed.hosts(), &text);
    (bed, dir)
}

fn forwarding(host: &Host) -> String {
    let read = host.run(&["cat", FORWARDING]).unwrap();
    read.stdout.trim().to_owned()
}

/// The rules that a host violates.
fn broken(report: &str, host: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    findings
        .filter(|finding| finding["node"] == host)
        .map(|finding| finding["rule"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn a_host_is_checked_prepared_and_put_back() {
    let (bed, dir) = set_up();
    let m2 = bed.host("m2");
    let close = m2.run(&["sh", "-c", &format!("echo 0 >{FORWARDING}")]);
    assert!(close.unwrap().status.success());

    let check = ["node", "check", "-o", "json"];
    let found = operator::run_expecting(&dir, 5, &check).stdout;
    let m2_breaks = broken(&found, "m2");
    for rule in ["N006", "N014"] {
        assert!(m2_breaks.contains(&rule.to_owned()), "{rule}: {found}");
    }
    for rule in ["N009", "N011", "N012"] {
        assert!(!m2_breaks.contains(&rule.to_owned()), "{rule}: {found}");
    }
    let report: Value = serde_json::from_str(&found).unwrap();
    assert!(report["nodes"][1]["diskP99Milliseconds"].as_f64().unwrap() > 0.0);

    // A firewall between the two.
    bed.host("m1").partition(m2).unwrap();
    let cut = operator::run_expecting(&dir, 5, &check).stdout;
    for host in ["m1", "m2"] {
        assert!(broken(&cut, host).contains(&"N009".to_owned()), "{cut}");
    }
    bed.host("m1").heal_partition(m2).unwrap();

    operator::run_expecting(&dir, 0, &["node", "prepare", "--dry-run"]);
    assert_eq!(forwarding(m2), "0");
    let applied = operator::run_expecting(&dir, 0, &["node", "prepare", "--yes", "-o", "json"]);
    assert_eq!(json(&applied.stdout)["result"], "applied");
    assert_eq!(forwarding(m2), "1");
    assert!(m2.path(SETTINGS).exists());
    let again = operator::run_expecting(&dir, 0, &["node", "prepare", "--yes"]);
    assert!(again.stdout.contains("Nothing to do") || again.stderr.contains("Nothing to do"));
    let found = operator::run_expecting(&dir, 5, &check).stdout;
    for rule in ["N006", "N007"] {
        assert!(
            !broken(&found, "m2").contains(&rule.to_owned()),
            "{rule}: {found}"
        );
    }

    let undone = operator::run_expecting(&dir, 0, &["undo", "--yes", "-o", "json"]);
    assert_eq!(json(&undone.stdout)["result"], "undone");
    assert_eq!(forwarding(m2), "0");
    assert!(!m2.path(SETTINGS).exists());

    a_slow_host_does_not_hold_up_another(&bed, &dir);
    only_a_host_that_has_left_is_cleaned(&bed, &dir);
}

/// Gives the host a link whose other end is an IPv6 router. Nothing leaves the host.
const ROUTED_LINK: &str = r#"
cd /proc/sys/net/ipv6/conf; echo 0 >all/forwarding
ip link add up.7 type veth peer name router
for link in up.7 router; do echo 0 >$link/accept_dad; echo 0 >$link/disable_ipv6; done
echo 0 >router/accept_ra; echo 1 >up.7/accept_ra; echo 1 >up.7/accept_ra_from_local
ip link set up.7 up; ip link set router up"#;

/// Sends a router advertisement on that link (RFC 4861, 4.2).
const ADVERTISE: &str = r#"
perl -MSocket=:DEFAULT,inet_pton -e 'socket(S, AF_INET6, SOCK_RAW, 58); setsockopt(S, 41, 18, 255);
send(S, pack("CCnCCnNN", 134, 0, 0, 64, 0, 1800, 0, 0), 0,
pack_sockaddr_in6(0, inet_pton(AF_INET6, "ff02::1"), $ARGV[0]))' "$(ip -o link show router | cut -d: -f1)""#;

#[test]
fn a_host_keeps_the_route_that_its_ipv6_router_advertises() {
    let (bed, dir) = set_up();
    let m2 = bed.host("m2");
    let shell = |script| {
        let output = m2.run(&["sh", "-ec", script]).unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    let has_route = || shell("ip -6 route show default proto ra").contains("up.7");
    shell(ROUTED_LINK);
    wait::until_true("the advertised route", TIMEOUT, || {
        shell(ADVERTISE);
        has_route()
    })
    .unwrap();
    let file = dir.join("etcdha.yaml");
    let text = fs::read_to_string(&file).unwrap() + "  extraAddresses: ['fd00::12']\n";
    fs::write(file, text).unwrap();

    operator::run_expecting(&dir, 0, &["node", "prepare", "m2", "--yes"]);
    assert_eq!(shell("cat /proc/sys/net/ipv6/conf/all/forwarding"), "1\n");
    assert!(has_route());
    let kept = fs::read_to_string(m2.path(SETTINGS)).unwrap();
    assert!(kept.contains("net.ipv6.conf.up/7.accept_ra = 2"), "{kept}");
    // With anything left to do, it would ask for confirmation.
    operator::run_expecting(&dir, 0, &["node", "prepare", "m2"]);
    operator::run_expecting(&dir, 0, &["undo", "--yes"]);
    assert_eq!(shell("cat /proc/sys/net/ipv6/conf/up.7/accept_ra"), "1\n");
    assert!(has_route());
}

fn a_slow_host_does_not_hold_up_another(bed: &Bed, dir: &Path) {
    let prepare = ["node", "prepare", "--yes", "--ssh-timeout=10m"];
    let mut run = Run::of(operator::etcdha(dir, &prepare), TIMEOUT);
    run.wait_for(true, &["kernel settings", "m1"]);
    bed.host("m1").freeze().unwrap();
    run.wait_for(true, &["kernel settings", "m2"]);
    wait::until_true("the file on m2", TIMEOUT, || {
        bed.host("m2").path(SETTINGS).exists()
    })
    .unwrap();

    assert!(!bed.host("m1").path(SETTINGS).exists());
    bed.host("m1").thaw().unwrap();
    let (status, printed) = run.end();
    assert!(status.success(), "{printed}");
}

fn only_a_host_that_has_left_is_cleaned(bed: &Bed, dir: &Path) {
    let (m1, m2) = (bed.host("m1"), bed.host("m2"));
    fs::write(m1.path("/etc/kubernetes/kubelet.conf"), "").unwrap();
    for words in [
        ["m2", "--dry-run"],
        ["--keep-prepared", "--yes"],
        ["m1", "--yes"],
    ] {
        operator::run_expecting(dir, 0, &[["node", "clean"], words].concat());
        assert_eq!(forwarding(m2), "1");
    }
    // Another operator has no receipts, and those of the preparation are no longer the newest.
    fs::remove_dir_all(dir.join("state")).unwrap();
    for host in [m1, m2] {
        for second in 10..50 {
            let name = format!("2999-01-01T00-00-{second}.000Z-later.json");
            fs::write(host.path("/var/lib/etcdha/receipts").join(name), "").unwrap();
        }
    }
    let cleaned = operator::run_expecting(dir, 0, &["node", "clean", "--yes"]);
    assert!(
        cleaned.stdout.contains("m1 still has Kubernetes"),
        "{cleaned:?}"
    );
    assert_eq!([m1, m2].map(forwarding), ["1", "0"]);
    assert_eq!(
        [m1, m2].map(|host| host.path(SETTINGS).exists()),
        [true, false]
    );
    // With anything left to do, it would ask for confirmation.
    operator::run_expecting(dir, 0, &["node", "clean"]);
}
