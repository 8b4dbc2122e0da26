//! `node check` and `node prepare` on hosts with systemd, where a reboot shows what lasts.

use std::fs;

use etcdha_testbed::{BedConfig, Host, wait};

use crate::kubernetes::masters::Masters;
use crate::support::{PROGRAM, TIMEOUT, json};

/// Stands for a distribution's service. The swap of a test host would be the machine's.
const SWAP_SERVICE: &str = "[Service]\nType=oneshot\nExecStart=/bin/touch /run/swap-is-on\n\
                            [Install]\nWantedBy=multi-user.target\n";

/// Files with a comment in Latin-1.
const HOSTS: &[u8] = b"# B\xfcro\n127.0.0.1 localhost m2\n";
const FSTAB: &[u8] = b"# B\xfcro\n/no.img none swap nofail 0 0\n";

fn findings(masters: &Masters, rule: &str) -> Vec<String> {
    // No kubelet runs before a join, which is a finding.
    let check = ["node", "check", "m2", "-o", "json"];
    let report = json(&masters.run_expecting(5, &check).stdout);
    let findings = report["findings"].as_array().unwrap().iter();
    let findings = findings.filter(|it| it["rule"] == rule);
    findings.map(|it| it["message"].to_string()).collect()
}

/// Whether swap would be on, and IP forwarding is, after a reboot.
fn after_reboot(host: &Host) -> (bool, bool) {
    let forwarding = "/proc/sys/net/ipv4/ip_forward";
    host.reboot().unwrap();
    host.check(&["systemctl", "start", "multi-user.target"])
        .unwrap();
    let swap = host.run(&["test", "-e", "/run/swap-is-on"]).unwrap();
    let value = host.check(&["cat", forwarding]).unwrap().stdout;
    (swap.status.success(), value.trim() == "1")
}

#[test]
fn what_prepare_sets_survives_a_reboot_and_a_firewall_that_rejects_is_found() {
    let masters = &Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&["m1", "m2"]));
    masters.declare_stacked(&["m1", "m2"]);
    let (m1, m2) = (masters.host("m1"), masters.host("m2"));
    m2.check(&["sh", "-c", "rm -f /etc/sysctl.d/*"]).unwrap();
    // A new network namespace starts with the machine's value.
    m2.write("/etc/sysctl.d/10-off.conf", "net.ipv4.ip_forward=0\n")
        .unwrap();
    m2.write("/etc/sysctl.conf", "net.ipv4.ip_forward=1\n")
        .unwrap();
    m2.write("/etc/systemd/system/dphys-swapfile.service", SWAP_SERVICE)
        .unwrap();
    m2.check(&["systemctl", "enable", "dphys-swapfile"])
        .unwrap();
    assert_eq!(after_reboot(m2), (true, false));
    assert!(findings(masters, "N003")[0].contains("dphys-swapfile.service"));

    let listen = [
        "systemd-run",
        "systemd-socket-activate",
        "--accept",
        "--listen=2380",
        "true",
    ];
    m1.check(&listen).unwrap();
    wait::until_true("m1 to listen", TIMEOUT, || {
        m1.check(&["ss", "-ltn"]).unwrap().stdout.contains(":2380")
    })
    .unwrap();
    assert_eq!(findings(masters, "N009"), [""; 0]);
    let reject = "iptables -I INPUT -p tcp --dport 2379:2380 -j REJECT";
    m1.check(&Vec::from_iter(reject.split(' '))).unwrap();
    let found = findings(masters, "N009");
    assert!(
        matches!(&found[..], [it] if it.contains("port 2380 of m1")),
        "{found:?}"
    );

    m2.check(&["sysctl", "net.ipv4.ip_forward=1"]).unwrap();
    let read = |path| fs::read(m2.path(path)).unwrap();
    fs::write(m2.path("/etc/hosts"), HOSTS).unwrap();
    m2.check(&["mount", "--bind", "/etc/hosts", "/etc/hosts"])
        .unwrap();
    let failed = masters.run_expecting(1, &["node", "prepare", "m2", "--yes"]);
    assert!(failed.stderr.contains("it is a mount point"), "{failed:?}");
    m2.check(&["umount", "/etc/hosts"]).unwrap();
    fs::write(m2.path("/etc/fstab"), FSTAB).unwrap();
    masters.run_expecting(0, &["node", "prepare", "m2", "--yes"]);
    assert!(read("/etc/hosts").starts_with(HOSTS) && read("/etc/hosts") != HOSTS);
    let disabled = b"# B\xfcro\n# switched off by etcdha: /no.img none swap nofail 0 0\n";
    assert_eq!(read("/etc/fstab"), disabled);
    assert_eq!(after_reboot(m2), (false, true));
    // With anything left to do, it would ask for confirmation.
    masters.run_expecting(0, &["node", "prepare", "m2"]);
    masters.run_expecting(0, &["node", "clean", "m2", "--yes"]);
    assert_eq!([read("/etc/hosts"), read("/etc/fstab")], [HOSTS, FSTAB]);
    assert_eq!(after_reboot(m2), (true, false));
}
