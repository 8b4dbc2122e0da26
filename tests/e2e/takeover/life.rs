//! Every command in the life of a cluster works from the file that `discover` writes.

use std::fs;

use etcdha_pki::inspect::first_certificate;
use etcdha_testbed::{Binaries, capture};

use super::fixture::{Installed, NAMES, assert_has, edit, etcdha, shell};
use super::layouts::{Layout, UNIT};
use crate::guide::Guide;
use crate::kubernetes::masters::Masters;
use crate::member_remove::run_with_kills;
use crate::support::json;

const PAGE: &str = "start/existing-etcd.md";

/// Runs a command as the page prints it.
fn documented(hosts: &Masters, command: &str) -> String {
    let line = Guide::read(PAGE).command(command);
    let asks = !["status", "certs check", "snapshot save"].contains(&command);
    etcdha(hosts, 0, &if asks { line + " --yes" } else { line })
}

fn live_through(layout: Layout) {
    let cluster = Installed::new(layout, 2);
    let hosts = &cluster.hosts;
    let discover = Guide::read(PAGE).command("discover");
    let discover = discover
        .replace("root@10.0.0.11", "e1")
        .replace("10.0.0.13", &layout.address(hosts.host("e3")));
    let read = etcdha(hosts, 0, &discover);
    assert_has(&read, "2 hosts: e1, e2");
    if layout == Layout::ConfigFile {
        let own = format!(
            "name: e3\n    dataDir: {}\n",
            layout.data_dir(hosts.host("e3"))
        );
        edit(hosts, "etcdha.yaml", "name: e3\n", &own);
    }
    a_host_joins_like_its_peers(&cluster);
    let status = documented(hosts, "status");
    assert!(
        !status.contains("differs") && !status.contains("has not restarted"),
        "{status}"
    );
    certificates_are_renewed_in_place(&cluster);

    let (e2, file) = (hosts.host("e2"), layout.settings_file());
    shell(e2, &format!("echo '# Only here.' >>{file}"));
    cluster.lose_data("e2");
    assert_has(
        &etcdha(hosts, 5, "status"),
        "holds no member's data; fix: etcdha member replace e2",
    );
    documented(hosts, "member replace");
    assert_has(&fs::read_to_string(e2.path(file)).unwrap(), "# Only here.");

    documented(hosts, "snapshot save");
    the_other_commands_work(&cluster);
    cluster.etcdctl("e3", "put word second");
    documented(hosts, "restore");
    cluster.assert_word("first");

    cluster.etcdctl("e3", "put word third");
    cluster.lose_data("e1");
    cluster.lose_data("e2");
    documented(hosts, "recover");
    hosts.host("e3").reboot().unwrap();
    cluster.assert_word("third");
    a_member_gets_another_address(&cluster);
}

fn a_host_joins_like_its_peers(cluster: &Installed) {
    let (hosts, layout) = (&cluster.hosts, cluster.layout);
    let e3 = hosts.host("e3");
    if layout == Layout::Debian {
        // The package starts a cluster of its own when it is installed.
        shell(e3, "systemctl enable --now etcd");
        let refused = hosts
            .run_expecting(3, &["member", "add", "e3", "--yes"])
            .stderr;
        let advice = refused.split_once("on e3:").unwrap().1;
        shell(e3, &Vec::from_iter(advice.split_whitespace()).join(" "));
    }
    if matches!(layout, Layout::Debian | Layout::Kubeasz) {
        let killed_at = run_with_kills(|| hosts.etcdha(&["member", "add", "e3", "--yes"]));
        assert!(killed_at.len() > 6, "{killed_at:?}");
    } else {
        assert_has(&documented(hosts, "member add"), "4 peer connections");
    }
    cluster.assert_word("first");
    let settings = fs::read_to_string(e3.path(layout.settings_file())).unwrap();
    assert_has(&settings, "# By the installer.");
    assert!(
        !settings.contains("-e1") && !settings.contains("/e1.crt"),
        "{settings}"
    );
    let units = ["e1", "e3"].map(|name| fs::read_to_string(hosts.host(name).path(UNIT)).ok());
    assert!(
        layout == Layout::Kubeasz || units[0] == units[1],
        "{units:?}"
    );
}

fn the_other_commands_work(cluster: &Installed) {
    let hosts = &cluster.hosts;
    let checked = capture(&mut hosts.etcdha(&["node", "check", "-o", "json"])).unwrap();
    for finding in json(&checked.stdout)["findings"].as_array().unwrap() {
        // The speed of the disk depends on the other tests.
        let is_slow_disk = finding["rule"] == "N010";
        assert!(
            is_slow_disk || finding["severity"] == "warning",
            "{finding}"
        );
    }
    for line in [
        "lint",
        "member list",
        "member move-leader e3 --yes",
        "member remove e3 --allow-quorum-risk --yes",
        "member add e3 --yes",
        "snapshot schedule install --as systemd /var/backups/etcd --yes",
    ] {
        etcdha(hosts, 0, line);
    }
    let etcd = Binaries::find().etcd(cluster.layout.release()).unwrap();
    let etcd = hosts.host("op").install(&etcd).unwrap();
    etcdha(
        hosts,
        0,
        &format!("snapshot drill backups/ --etcd-binary {}", etcd.display()),
    );
}

/// This comes last, because the new address would not survive a reboot.
fn a_member_gets_another_address(cluster: &Installed) {
    let (hosts, e3) = (&cluster.hosts, cluster.hosts.host("e3"));
    let address = if cluster.layout == Layout::Etcdadm {
        let address = format!("{}1", e3.address6());
        shell(
            e3,
            &format!("ip address add {address}/64 dev eth0 nodad preferred_lft 0"),
        );
        address
    } else {
        e3.add_address().unwrap().to_string()
    };
    etcdha(
        hosts,
        0,
        &format!("member update e3 --address {address} --allow-quorum-risk --yes"),
    );
    etcdha(hosts, 0, "status");
}

fn certificates_are_renewed_in_place(cluster: &Installed) {
    let read = || {
        let hosts = NAMES.map(|name| cluster.hosts.host(name)).into_iter();
        let paths = hosts.flat_map(|host| {
            cluster
                .layout
                .certificates(host)
                .into_iter()
                .flatten()
                .skip(1)
                .map(|it| host.path(it))
        });
        Vec::from_iter(paths.map(|path| first_certificate(&fs::read(path).unwrap()).unwrap()))
    };
    let before = read();
    documented(&cluster.hosts, "certs renew");
    for (old, new) in before.iter().zip(read()) {
        assert_ne!(old.serial, new.serial);
        assert_eq!(old.subject, new.subject);
    }
    documented(&cluster.hosts, "certs check");
}

#[test]
fn of_kubespray() {
    live_through(Layout::Kubespray);
}

#[test]
fn of_kubeasz() {
    live_through(Layout::Kubeasz);
}

#[test]
fn of_etcdadm() {
    live_through(Layout::Etcdadm);
}

#[test]
fn of_debian() {
    live_through(Layout::Debian);
}

#[test]
fn of_a_configuration_file() {
    live_through(Layout::ConfigFile);
}

#[test]
fn of_a_script_with_a_separate_log_and_a_ca_for_peers() {
    live_through(Layout::Script);
}
