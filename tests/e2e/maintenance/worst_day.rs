//! A host fails, or a second operator comes, in the middle of a rolling change.

use std::fs;
use std::time::Duration;

use etcdha_testbed::{Binaries, EtcdRelease};

use super::authority::{PKI, assert_rotated, copy_client, read};
use super::releases::{assert_runs, install};
use super::{discovered, processes};
use crate::expiry::expire;
use crate::kubernetes::masters::Masters;
use crate::takeover::fixture::{Installed, assert_has, edit, etcdha, shell};
use crate::takeover::layouts::Layout;

/// Kills a command when e2 has had its turn, and the others have not.
fn stop_after_first_turn(hosts: &Masters, line: &str) {
    etcdha(hosts, 0, "member move-leader e1 --yes");
    let mut run = hosts.start(&Vec::from_iter(line.split(' ')));
    run.wait_for(false, &["restart", "e2"]);
    run.while_suspended(|| {
        let second = etcdha(hosts, 3, "etcd defrag --force --yes --state-dir second");
        assert_has(&second, "[locked]");
    });
    run.kill();
}

/// Follows docs/guides/certificates.md for a host that is lost, and then reinstalled.
fn rotate_without(hosts: &Masters, lost: &str, exit_codes: &[i32]) {
    let declared = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let advice = format!("etcdha abandon, then etcdha member remove {lost}");
    assert_has(
        &etcdha(hosts, 3, "certs rotate etcd-ca --wait 5s --yes"),
        &advice,
    );
    etcdha(hosts, 0, "abandon --yes");
    etcdha(hosts, 0, &format!("member remove {lost} --yes"));

    let declared = declared.replace(&format!("{lost}:/"), "e2:/");
    let entry = &declared[declared.find(&format!("  - name: {lost}")).unwrap()..];
    let entry = entry
        .split_inclusive(&format!("ssh: {lost}\n"))
        .next()
        .unwrap();
    hosts
        .operator()
        .write("etcdha.yaml", &declared.replace(entry, ""))
        .unwrap();
    for code in exit_codes {
        etcdha(
            hosts,
            *code,
            "certs rotate etcd-ca --allow-quorum-risk --yes",
        );
    }

    if !hosts.host(lost).is_up() {
        hosts.host(lost).power_on().unwrap();
    }
    shell(
        hosts.host(lost),
        "systemctl stop etcd; rm -rf /var/lib/etcd/member /etc/etcd/pki",
    );
    hosts.operator().write("etcdha.yaml", &declared).unwrap();
    etcdha(hosts, 0, &format!("member add {lost} --yes"));
}

fn power_off(cluster: &Installed, name: &str) {
    cluster.hosts.host(name).power_off().unwrap();
}

fn lose_during_rotation(lost: &str, lose: fn(&Installed, &str), exit_codes: &[i32]) {
    lose_in(&discovered(Layout::Etcdadm), lost, lose, exit_codes);
}

fn lose_in(cluster: &Installed, lost: &str, lose: fn(&Installed, &str), exit_codes: &[i32]) {
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    let old = read(e2, "ca.crt").remove(0);
    copy_client(e2);
    stop_after_first_turn(hosts, "certs rotate etcd-ca --yes");
    cluster.assert_word("first");
    let report = etcdha(hosts, 5, "doctor");
    assert_has(
        report.split("fix: ").nth(1).unwrap(),
        "etcdha certs rotate etcd-ca",
    );
    assert!(!report.contains("its key is also"), "{report}");
    lose(cluster, lost);
    rotate_without(hosts, lost, exit_codes);
    assert_rotated(cluster, &old);
}

#[test]
fn a_rotation_finishes_without_a_host_that_has_died() {
    lose_during_rotation("e3", power_off, &[0]);
}

#[test]
fn a_rotation_finishes_without_a_member_that_has_lost_its_data() {
    lose_during_rotation("e3", Installed::lose_data, &[0]);
}

#[test]
fn a_rotation_finishes_without_the_host_of_its_ca_if_another_had_the_key() {
    let cluster = discovered(Layout::Etcdadm);
    let (path, e2) = (format!("{PKI}/ca.key"), cluster.hosts.host("e2"));
    fs::copy(cluster.hosts.host("e1").path(&path), e2.path(&path)).unwrap();
    lose_in(&cluster, "e1", power_off, &[0]);
}

#[test]
fn a_rotation_starts_over_if_its_new_key_is_lost() {
    lose_during_rotation("e1", power_off, &[5, 0]);
}

#[test]
fn an_upgrade_finishes_after_a_member_has_lost_its_data() {
    let cluster = discovered(Layout::Debian);
    let hosts = &cluster.hosts;
    let flags = install(hosts, &Binaries::find().new_etcd().unwrap());
    let upgrade = format!("etcd upgrade {flags} --yes");
    stop_after_first_turn(hosts, &upgrade);
    cluster.assert_word("first");
    cluster.lose_data("e3");
    let refused = etcdha(hosts, 3, &format!("{upgrade} --wait 3s"));
    assert_has(&refused, "etcdha abandon, then etcdha status");
    etcdha(hosts, 0, "abandon --yes");
    assert_has(&etcdha(hosts, 5, "status"), "fix: etcdha member replace e3");
    etcdha(hosts, 0, "member replace e3 --yes");
    etcdha(hosts, 0, &upgrade);
    assert_runs(hosts, &flags);

    // Another operator's copy of the cluster file still has the old release.
    let version = flags.split(' ').nth(1).unwrap();
    edit(hosts, "etcdha.yaml", version, EtcdRelease::V3_4.version());
    let before = processes(hosts);
    assert_has(
        &etcdha(hosts, 0, "member restart --settings --yes"),
        "Nothing to do",
    );
    etcdha(hosts, 0, &upgrade);
    assert_runs(hosts, &flags);
    assert_eq!(processes(hosts), before);
    cluster.assert_word("first");
}

#[test]
fn a_member_without_its_data_is_replaced_and_not_restarted() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    cluster.lose_data("e3");
    let before = processes(hosts);
    let reinstall = "rm -r /etc/etcd /etc/systemd/system/etcd.service; systemctl daemon-reload";
    for damage in ["true", reinstall] {
        shell(hosts.host("e3"), damage);
        for command in [
            "member restart",
            "member restart --settings",
            "etcd defrag --force",
            "certs renew-ca --validity 30y",
            "certs rotate etcd-ca",
        ] {
            let refused = etcdha(hosts, 3, &format!("{command} --wait 5s --yes"));
            assert_has(&refused, "repair it first: etcdha status");
        }
        assert_has(&etcdha(hosts, 5, "status"), "etcdha member replace e3");
    }
    assert_eq!(processes(hosts), before);
    etcdha(hosts, 0, "member replace e3 --yes");
    etcdha(hosts, 0, "member restart --yes");
    cluster.assert_word("first");
}

/// Removes e3, and goes on with a cluster file that still lists it, as another operator would.
fn remove_e3_elsewhere(hosts: &Masters) {
    let file = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    etcdha(hosts, 0, "member remove e3 --yes");
    hosts.operator().write("etcdha.yaml", &file).unwrap();
}

#[test]
fn a_former_member_is_cleaned_before_the_ca_changes_and_is_never_started() {
    let cluster = discovered(Layout::Etcdadm);
    let (hosts, e3) = (&cluster.hosts, cluster.hosts.host("e3"));
    let old = read(e3, "ca.crt").remove(0);
    copy_client(hosts.host("e2"));
    e3.power_off().unwrap();
    remove_e3_elsewhere(hosts);
    e3.power_on().unwrap();
    let commands = ["renew-ca --validity 30y", "rotate etcd-ca"]
        .map(|it| format!("certs {it} --allow-quorum-risk --yes"));
    for command in &commands {
        assert_has(&etcdha(hosts, 3, command), "etcdha member remove e3");
    }
    etcdha(hosts, 0, "member remove e3 --yes");
    for command in &commands {
        etcdha(hosts, 0, command);
    }
    etcdha(hosts, 0, "certs renew --all --yes");
    shell(
        e3,
        &format!("test ! -e {PKI}/peer.key; test ! -e /var/lib/etcd/member"),
    );
    etcdha(hosts, 0, "member add e3 --yes");
    assert_rotated(&cluster, &old);
}

#[test]
fn a_host_that_was_off_during_its_removal_and_a_rotation_comes_back() {
    let cluster = discovered(Layout::Etcdadm);
    let (hosts, e3) = (&cluster.hosts, cluster.hosts.host("e3"));
    let old = read(e3, "ca.crt").remove(0);
    copy_client(hosts.host("e2"));
    e3.power_off().unwrap();
    etcdha(hosts, 0, "member remove e3 --yes");
    etcdha(hosts, 0, "certs rotate etcd-ca --allow-quorum-risk --yes");
    e3.power_on().unwrap();
    etcdha(hosts, 0, "node clean e3 --yes");
    etcdha(hosts, 0, "member add e3 --yes");
    assert_rotated(&cluster, &old);
}

#[test]
fn a_host_that_was_removed_before_a_renewal_or_a_rotation_comes_back() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    let old = read(hosts.host("e2"), "ca.crt").remove(0);
    copy_client(hosts.host("e2"));
    for change in ["renew-ca --validity 30y", "rotate etcd-ca"] {
        etcdha(hosts, 0, "member remove e3 --allow-quorum-risk --yes");
        let change = format!("certs {change} --allow-quorum-risk --yes");
        etcdha(hosts, 0, &change);
        assert_has(&etcdha(hosts, 0, "member add e3 --yes"), "the outdated");
    }
    assert_rotated(&cluster, &old);
}

#[test]
fn a_renewal_does_not_start_a_former_member_that_has_kept_its_data() {
    let cluster = discovered(Layout::Etcdadm);
    let (hosts, e3) = (&cluster.hosts, cluster.hosts.host("e3"));
    shell(e3, "systemctl disable etcd");
    e3.power_off().unwrap();
    remove_e3_elsewhere(hosts);
    let ca = hosts.host("e1").path(PKI).join("ca");
    expire(hosts.host("e2"), &format!("{PKI}/peer.crt"), &ca);
    // The host that is off may have an expired certificate too.
    assert_has(&etcdha(hosts, 5, "certs renew --all --yes"), "e3");

    e3.power_on().unwrap();
    shell(e3, "test -e /var/lib/etcd/member/wal");
    expire(e3, &format!("{PKI}/peer.crt"), &ca);
    etcdha(hosts, 0, "certs renew --all --wait 20s --yes");
    let started = e3.check(&["systemctl", "show", "-p", "ExecMainPID", "etcd"]);
    assert_eq!(started.unwrap().stdout.trim(), "ExecMainPID=0");
}

#[test]
fn a_renewal_that_was_abandoned_restarts_the_remaining_members() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    // A process counts as outdated only if it is some seconds older than its file.
    std::thread::sleep(Duration::from_secs(6));
    let renew = "certs renew-ca --validity 30y --yes";
    stop_after_first_turn(hosts, renew);
    cluster.assert_word("first");
    etcdha(hosts, 0, "abandon --yes");
    let before = processes(hosts);
    etcdha(hosts, 0, renew);
    let after = processes(hosts);
    assert_eq!(
        [0, 1, 2].map(|it| before[it] != after[it]),
        [true, false, true]
    );
    assert_has(&etcdha(hosts, 0, renew), "Nothing to do");
}
