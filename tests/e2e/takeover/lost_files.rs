//! `restore --files-only` on the hosts of an external etcd, which keep every write.

use std::fs;

use super::fixture::{Installed, NAMES, assert_has, edit, etcdha, shell};
use super::layouts::{Layout, UNIT};
use super::rebuild::{REVOKED, assert_revoked, back_up, discovered, with_revocation_list};
use crate::guide::words;
use crate::three_masters::apply::{Fault, interrupt_every_step};

const FROM_PEERS: &str = "restore --files-only --yes";
const FROM_BACKUP: &str = "restore backups/ --identity backup.key --files-only --yes";

/// Deletes all of a member's files but its data.
fn lose_files(cluster: &Installed, name: &str) {
    let settings = cluster.layout.settings_file();
    let script = format!("rm -rf {UNIT} {settings} /etc/etcd /etc/ssl/etcd /etc/kubernetes");
    shell(cluster.hosts.host(name), &script);
}

fn stop(cluster: &Installed, name: &str) {
    shell(cluster.hosts.host(name), "systemctl disable --now etcd");
}

fn doctor(cluster: &Installed) -> String {
    let output = cluster.hosts.etcdha(&words("doctor -o json")).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// The files must also be enough for a start after a power cut.
fn assert_whole(cluster: &Installed) {
    etcdha(&cluster.hosts, 0, "status");
    assert_has(&etcdha(&cluster.hosts, 0, FROM_PEERS), "No host that has");
    cluster.hosts.assert_works_across_a_reboot();
    cluster.assert_word("second");
}

fn from_peers_and_from_the_backup(cluster: &Installed) {
    let hosts = &cluster.hosts;
    back_up(cluster);
    cluster.etcdctl("e1", "put word second");
    let process = || {
        hosts
            .host("e3")
            .check(&words("pgrep -x etcd"))
            .unwrap()
            .stdout
    };
    let running = process();

    stop(cluster, "e2");
    lose_files(cluster, "e2");
    assert_has(&doctor(cluster), "etcdha restore --files-only");
    lose_files(cluster, "e3");
    assert_has(
        &etcdha(hosts, 0, FROM_PEERS),
        "The files of e2, e3 are back",
    );
    assert_eq!(process(), running);
    cluster.assert_word("second");

    for name in NAMES {
        stop(cluster, name);
        lose_files(cluster, name);
    }
    assert_has(
        &doctor(cluster),
        "restore BACKUP --identity FILE --files-only",
    );
    assert_has(&etcdha(hosts, 3, FROM_PEERS), "[shared-file-missing]");
    etcdha(hosts, 0, FROM_BACKUP);
    assert_whole(cluster);
}

#[test]
fn of_kubespray() {
    from_peers_and_from_the_backup(&discovered(Layout::Kubespray));
}

#[test]
fn of_kubeasz() {
    from_peers_and_from_the_backup(&discovered(Layout::Kubeasz));
}

#[test]
fn of_etcdadm() {
    from_peers_and_from_the_backup(&discovered(Layout::Etcdadm));
}

#[test]
fn of_debian() {
    from_peers_and_from_the_backup(&discovered(Layout::Debian));
}

#[test]
fn of_a_configuration_file() {
    from_peers_and_from_the_backup(&discovered(Layout::ConfigFile));
}

#[test]
fn of_a_script_with_a_ca_for_peers_and_a_revocation_list() {
    let cluster = with_revocation_list();
    from_peers_and_from_the_backup(&cluster);
    assert_revoked(&cluster);
}

#[test]
fn a_damaged_revocation_list_is_neither_saved_nor_copied() {
    let cluster = with_revocation_list();
    let hosts = &cluster.hosts;
    let list = |name| fs::read(hosts.host(name).path(REVOKED)).unwrap();
    let whole = list("e1");
    shell(hosts.host("e1"), &format!("truncate -s 100 {REVOKED}"));
    back_up(&cluster);
    shell(hosts.host("e2"), &format!("rm {REVOKED}"));
    etcdha(hosts, 5, &format!("{FROM_PEERS} --wait 30s"));
    assert_eq!(list("e2"), whole);

    for name in NAMES {
        shell(hosts.host(name), &format!("rm {REVOKED}"));
    }
    etcdha(hosts, 0, FROM_BACKUP);
    assert_revoked(&cluster);
}

#[test]
fn a_backup_with_an_earlier_ca_is_refused_before_any_change() {
    let cluster = discovered(Layout::Kubespray);
    let (hosts, e1) = (&cluster.hosts, cluster.hosts.host("e1"));
    back_up(&cluster);
    etcdha(hosts, 0, "certs rotate etcd-ca --yes");
    shell(e1, "rm -r /etc/ssl/etcd");
    assert_has(&etcdha(hosts, 3, FROM_PEERS), "the key of etcd's CA");
    assert_has(&etcdha(hosts, 3, FROM_BACKUP), "another etcd CA than e2");
    assert!(!e1.path("/etc/ssl/etcd").exists());
}

#[test]
fn a_member_is_not_started_with_a_drop_in_that_forces_a_new_cluster() {
    let cluster = discovered(Layout::Kubespray);
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    // The unit stays enabled, so it would start at the next boot once its file is back.
    shell(e2, "systemctl stop etcd");
    let drop_in = format!("{UNIT}.d/rescue.conf");
    e2.write(
        &drop_in,
        "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n",
    )
    .unwrap();
    shell(e2, &format!("rm {UNIT}"));
    assert_has(&etcdha(hosts, 3, FROM_PEERS), &drop_in);
    assert!(!e2.path(UNIT).exists());

    shell(e2, &format!("rm {drop_in}"));
    assert_has(&etcdha(hosts, 0, FROM_PEERS), "3 of 3 members healthy.");
}

#[test]
fn no_member_is_started_on_a_directory_that_it_has_left() {
    let cluster = discovered(Layout::Kubespray);
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    shell(
        e2,
        "systemctl stop etcd; mkdir -p /srv; cp -a /var/lib/etcd /srv/etcd; \
         sed -i s,/var/lib/etcd,/srv/etcd, /etc/etcd.env; systemctl start etcd",
    );
    cluster.etcdctl("e2", "put word second");
    stop(&cluster, "e2");
    lose_files(&cluster, "e2");
    assert_has(
        &etcdha(hosts, 3, FROM_PEERS),
        "set dataDir: /srv/etcd for e2",
    );
    // The outdated data now looks as a recent copy of it would.
    shell(e2, "touch /var/lib/etcd/member/snap/db");
    let refusal = etcdha(hosts, 3, FROM_PEERS);
    assert_has(&refusal, "/srv/etcd (raft index ");
    assert_has(&refusal, "To keep /srv/etcd, rename /var/lib/etcd/member");
    assert!(!e2.path(UNIT).exists());

    shell(e2, "mv /var/lib/etcd/member /var/lib/etcd/outdated");
    edit(
        hosts,
        "etcdha.yaml",
        "- name: e2\n",
        "- name: e2\n    dataDir: /srv/etcd\n",
    );
    shell(e2, "cp -r /srv/etcd /srv/precaution");
    etcdha(hosts, 0, FROM_PEERS);
    shell(e2, "grep /srv/etcd /etc/etcd.env");
    assert_whole(&cluster);
}

#[test]
fn the_last_member_with_data_gets_its_files_and_can_then_be_recovered() {
    let cluster = discovered(Layout::Kubespray);
    let hosts = &cluster.hosts;
    back_up(&cluster);
    cluster.etcdctl("e1", "put word second");
    for name in NAMES {
        if name != "e1" {
            cluster.lose_data(name);
        }
        stop(&cluster, name);
        lose_files(&cluster, name);
    }
    assert_has(
        &etcdha(hosts, 5, &format!("{FROM_BACKUP} --wait 20s")),
        "run etcdha recover",
    );
    etcdha(hosts, 0, "recover --yes");
    etcdha(hosts, 0, "member add e2 e3 --yes");
    cluster.assert_word("second");
}

#[test]
fn a_member_without_its_log_is_reported_and_the_others_are_repaired() {
    let cluster = discovered(Layout::Kubespray);
    let hosts = &cluster.hosts;
    cluster.etcdctl("e1", "put word second");
    shell(hosts.host("e3"), "rm -r /var/lib/etcd/member/wal");
    // The member still serves, but could not start again.
    assert_has(&etcdha(hosts, 5, FROM_PEERS), "it has no log");
    for name in ["e2", "e3"] {
        stop(&cluster, name);
        lose_files(&cluster, name);
    }
    let output = etcdha(hosts, 5, FROM_PEERS);
    assert_has(&output, "The files of e2 are back");
    assert_has(&output, "etcdha member replace e3");
    etcdha(hosts, 0, "member replace e3 --yes");
    cluster.assert_word("second");
}

#[test]
fn a_host_that_is_off_is_a_problem_and_a_removed_member_stays_away() {
    let cluster = discovered(Layout::Kubespray);
    let (hosts, e3) = (&cluster.hosts, cluster.hosts.host("e3"));
    for name in ["e2", "e3"] {
        stop(&cluster, name);
        lose_files(&cluster, name);
    }
    e3.power_off().unwrap();
    assert_has(
        &etcdha(hosts, 5, FROM_PEERS),
        "the etcd member of etcd3 is down",
    );

    let members = cluster.etcdctl("e1", "member list");
    let listed = members
        .lines()
        .find(|it| it.contains(&format!("{}:", e3.address())));
    let (id, _) = listed.unwrap().split_once(',').unwrap();
    cluster.etcdctl("e1", &format!("member remove {id}"));
    e3.power_on().unwrap();
    assert_has(
        &etcdha(hosts, 0, FROM_PEERS),
        "was removed from the cluster",
    );
    assert!(!e3.path(UNIT).exists());
}

#[test]
fn killed_in_every_step_the_same_command_finishes() {
    let cluster = discovered(Layout::ConfigFile);
    let hosts = &cluster.hosts;
    back_up(&cluster);
    cluster.etcdctl("e1", "put word second");
    stop(&cluster, "e1");
    lose_files(&cluster, "e1");
    shell(
        hosts.host("e2"),
        "truncate -s 0 /etc/etcd/etcd.yml /etc/etcd/tls/*",
    );

    interrupt_every_step(hosts, &FROM_BACKUP.replace(" --yes", ""), Fault::Killed);
    assert_whole(&cluster);
}
