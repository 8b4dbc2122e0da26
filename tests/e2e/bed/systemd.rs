//! Hosts that boot systemd.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::time::SystemTime;

use etcdha_testbed::{Bed, BedConfig, HostConfig, wait};

use crate::support::{PROGRAM, TIMEOUT};

const UNIT: &str = "[Service]
ExecStart=/bin/sh -c 'cat /proc/sys/kernel/random/boot_id >>/var/log/boots; exec sleep infinity'
ExecStop=/bin/touch /var/log/stopped
[Install]
WantedBy=multi-user.target
";

#[test]
fn an_enabled_unit_starts_at_every_boot_and_stops_only_at_an_orderly_shutdown() {
    let bed = Bed::new(BedConfig::new(PROGRAM).host(HostConfig::workstation("h1"))).unwrap();
    let host = bed.host("h1");
    let wait_boots = |count: usize| {
        wait::until_true("the unit to start", TIMEOUT, || {
            let text = fs::read_to_string(host.path("/var/log/boots")).unwrap_or_default();
            text.lines().collect::<BTreeSet<_>>().len() == count
        })
        .unwrap();
    };
    host.write("/etc/systemd/system/mark.service", UNIT)
        .unwrap();
    host.check(&["systemctl", "enable", "--now", "mark"])
        .unwrap();
    wait_boots(1);

    host.power_off().unwrap();
    host.power_on().unwrap();
    wait_boots(2);
    assert!(!host.path("/var/log/stopped").exists());

    host.reboot().unwrap();
    wait_boots(3);
    assert!(host.path("/var/log/stopped").exists());
    let state = host
        .run(&["systemctl", "is-system-running", "--wait"])
        .unwrap();
    assert_eq!(state.stdout.trim(), "running");
}

#[test]
fn a_later_bed_boots_from_the_saved_disks_without_what_an_earlier_one_has_written() {
    let (recipe, setups) = (SystemTime::now(), Cell::new(0));
    let mut slots = BTreeSet::new();
    // Disks belong to a slot, and another test may take the last bed's.
    loop {
        let hosts = ["h1", "h2"].map(HostConfig::workstation).into_iter();
        let config = hosts.fold(BedConfig::new(PROGRAM), BedConfig::host);
        let bed = Bed::from_saved_disks(config, 1, recipe, |hosts| {
            setups.set(setups.get() + 1);
            let script = "echo saved | tee /root/a >/var/lib/b; rm /usr/bin/yes";
            hosts[0].check(&["sh", "-ec", script]).map(drop)
        })
        .unwrap();
        let (saved, new) = (bed.host("h1"), bed.host("h2"));
        let read = saved.check(&["cat", "/root/a", "/var/lib/b"]).unwrap();
        assert_eq!(read.stdout, "saved\nsaved\n");
        assert!(!saved.path("/usr/bin/yes").exists() && new.path("/usr/bin/yes").exists());
        for file in ["/root/a", "/var/lib/b"] {
            saved.write(file, "changed").unwrap();
        }
        if !slots.insert(bed.slot()) {
            break;
        }
    }
    assert_eq!(setups.get(), slots.len());
}

#[test]
fn a_host_that_has_booted_is_reached_by_a_neighbour_that_was_still_looking_for_it() {
    let hosts = ["h1", "h2"].map(HostConfig::workstation).into_iter();
    let bed = Bed::new(hosts.fold(BedConfig::new(PROGRAM), BedConfig::host)).unwrap();
    let (h1, h2) = (bed.host("h1"), bed.host("h2"));
    // Linux waits a second after its last ARP request. Here that time outlasts any boot.
    let setting = "net.ipv4.neigh.eth0.retrans_time_ms=600000";
    h2.check(&["sysctl", "--write", setting]).unwrap();
    let script = format!("exec 3<>/dev/tcp/{}/22", h1.address());
    let connects = || h2.check(&["timeout", "5", "bash", "-c", &script]).is_ok();

    h1.power_off().unwrap();
    assert!(!connects());
    h1.power_on().unwrap();
    assert!(connects());
}
