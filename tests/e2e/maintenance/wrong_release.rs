//! Members whose programs were replaced behind etcdha's back, as a package does.

use std::path::Path;
use std::process::Command;

use etcdha_testbed::{Binaries, EtcdRelease, Host, etcd_version, run, wait};

use super::releases::{assert_runs, install};
use crate::support::TIMEOUT;
use crate::takeover::fixture::{Installed, NAMES, assert_has, etcdha, shell};
use crate::takeover::layouts::Layout;

fn replace_program(host: &Host, program: &Path) {
    run(Command::new("install")
        .arg(program)
        .arg(host.path("/usr/bin/etcd")))
    .unwrap();
}

/// Returns three members without TLS that were upgraded by hand from 3.4 to the newest 3.5.
pub(super) fn on_the_newest_3_5() -> Installed {
    let cluster = Installed::new(Layout::Debian, 3);
    for name in NAMES {
        let host = cluster.hosts.host(name);
        replace_program(host, &Binaries::find().new_etcd().unwrap());
        shell(host, "systemctl restart etcd");
    }
    for name in NAMES {
        let script = r#"curl -s http://127.0.0.1:2379/version | grep '"etcdcluster":"3.5'"#;
        wait::until("the version 3.5", TIMEOUT, || {
            cluster.hosts.host(name).check(&["sh", "-c", script])
        })
        .unwrap();
    }
    etcdha(&cluster.hosts, 0, "discover e1");
    cluster
}

/// Restarts a member that then exits, and waits until systemd has given it up.
fn restart_in_vain(host: &Host) {
    shell(host, "systemctl restart etcd || true");
    wait::until("etcd to exit", TIMEOUT, || {
        host.check(&["systemctl", "is-failed", "etcd"])
    })
    .unwrap();
}

#[test]
fn members_with_a_program_that_is_older_than_their_data_come_back() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    let new = Binaries::find().new_etcd().unwrap();
    let old = Binaries::find().debian_etcd(EtcdRelease::V3_4).unwrap();
    let advice = format!("etcdha etcd upgrade --to {}", etcd_version(&new).unwrap());
    let flags = install(hosts, &new);
    let e1 = hosts.host("e1");

    replace_program(e1, &old);
    assert_has(&etcdha(hosts, 5, "status"), "e1 would not start again");
    assert_has(
        &etcdha(hosts, 3, "member restart --yes"),
        "[version-mismatch]",
    );

    restart_in_vain(e1);
    let status = etcdha(hosts, 5, "status");
    assert_has(&status, "the data needs 3.5");
    assert!(
        status.contains(&advice) && !status.contains("member replace"),
        "{status}"
    );
    assert_has(
        &etcdha(hosts, 3, "member replace e1 --yes"),
        "e1 has etcd 3.4",
    );
    replace_program(e1, &new);
    etcdha(
        hosts,
        0,
        &format!("{} --yes", advice.trim_start_matches("etcdha ")),
    );

    for name in NAMES {
        replace_program(hosts.host(name), &old);
        restart_in_vain(hosts.host(name));
    }
    for (command, code) in [("status", 1), ("doctor", 5)] {
        let report = etcdha(hosts, code, command);
        assert!(
            report.contains(&advice) && !report.contains("etcdha recover"),
            "{report}"
        );
    }
    assert_has(
        &etcdha(hosts, 3, "etcd upgrade --to 3.6.5 --yes"),
        "the data needs 3.5",
    );
    assert_has(
        &etcdha(hosts, 0, &format!("etcd upgrade {flags} --yes")),
        "start e1, e2, e3",
    );
    assert_runs(hosts, &flags);
    cluster.assert_word("first");
}

#[test]
fn a_new_release_that_exits_is_quoted_at_once_and_its_files_are_kept() {
    let cluster = super::discovered(Layout::Debian);
    let hosts = &cluster.hosts;
    let flags = install(hosts, &Binaries::find().new_etcd().unwrap());
    let script = "mkdir -p /etc/systemd/system/etcd.service.d; printf '%s\\n' '[Service]' \
        'ExecStartPre=/bin/sh -c \"! systemctl cat etcd | grep ^ExecStart=/opt\"' \
        >/etc/systemd/system/etcd.service.d/fail.conf; systemctl daemon-reload";
    for name in NAMES {
        shell(hosts.host(name), script);
    }
    // With this limit, the test would time out if etcdha waited.
    let failed = etcdha(hosts, 1, &format!("etcd upgrade {flags} --wait 1h --yes"));
    assert_has(&failed, "has exited");
    assert_has(&failed, "logged: ExecStart=/opt/etcd-");
    let copy = failed
        .split(' ')
        .find_map(|word| word.split_once(":/var/lib/etcdha/backups"));
    let (node, file) = copy.unwrap();
    shell(
        hosts.host(node),
        &format!("grep -q /opt/etcd- /var/lib/etcdha/backups{file}"),
    );
    cluster.assert_word("first");
}

#[test]
fn a_repair_spares_a_member_that_was_started_meanwhile_and_finishes_after_a_kill() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    let new = Binaries::find().new_etcd().unwrap();
    let old = Binaries::find().debian_etcd(EtcdRelease::V3_4).unwrap();
    let flags = install(hosts, &new);
    for name in NAMES {
        replace_program(hosts.host(name), &old);
        restart_in_vain(hosts.host(name));
    }
    let upgrade = format!("etcd upgrade {flags} --yes");
    let arguments = Vec::from_iter(upgrade.split(' '));

    let mut run = hosts.start(&arguments);
    run.wait_for(false, &["restart", "e1"]);
    run.while_suspended(|| {
        let second = etcdha(hosts, 3, &format!("{upgrade} --state-dir second"));
        assert_has(&second, "[locked]");
    });
    run.kill();

    // Somebody repairs e3 by hand, after the next run has made its plan.
    let e3 = hosts.host("e3");
    let mut run = hosts.start(&arguments);
    run.wait_for(false, &["restart", "e2"]);
    run.while_suspended(|| {
        replace_program(e3, &new);
        shell(e3, "systemctl start --no-block etcd");
        wait::until("etcd to run", TIMEOUT, || {
            e3.check(&["pgrep", "-x", "etcd"])
        })
        .unwrap();
    });
    let (status, printed) = run.end();
    assert!(!status.success(), "{printed}");
    assert_has(&printed, "an etcd that keeps running");

    etcdha(hosts, 0, &upgrade);
    assert_runs(hosts, &flags);
    cluster.assert_word("first");
}
