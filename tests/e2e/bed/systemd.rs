//! Hosts that boot systemd.

use std::collections::BTreeSet;
use std::fs;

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
