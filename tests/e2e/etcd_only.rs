//! `init` and `apply` make an etcd without Kubernetes on hosts that have neither etcd nor its user.

use etcdha_testbed::{BedConfig, Binaries, EtcdRelease, Host, HostConfig, capture};

use crate::kubernetes::masters::Masters;
use crate::member_add::run::StepEvent;
use crate::support::PROGRAM;
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

const APPLY: &str = "apply --yes --install-etcd etcd";

/// Boots the hosts, and gives the operator etcd and etcdctl as a download would.
fn empty_hosts(names: &[&str]) -> Masters {
    let configs = names.iter().map(|name| HostConfig::workstation(name));
    let hosts = Masters::booted(configs.fold(BedConfig::new(PROGRAM), BedConfig::host));
    let binaries = Binaries::find();
    let etcd = binaries.etcd(EtcdRelease::V3_5).unwrap();
    let etcdctl = binaries.etcdctl(EtcdRelease::V3_5).unwrap();
    std::fs::copy(etcd, hosts.file("etcd")).unwrap();
    std::fs::copy(etcdctl, hosts.file("etcdctl")).unwrap();
    let destinations = Vec::from_iter(
        names[..3]
            .iter()
            .map(|it| hosts.host(it).address().to_string()),
    );
    let said = etcdha(&hosts, 0, &format!("init {}", destinations.join(" ")));
    assert_has(&said, "Next: etcdha apply");
    hosts
}

/// Runs the command that ends etcdha's output, with another request in place of its own.
fn follow(hosts: &Masters, output: &str, request: &str) -> String {
    let line = output
        .lines()
        .last()
        .unwrap()
        .replace("endpoint health", request);
    let mut shell = hosts.operator().command("sh");
    let script = format!("PATH=$PWD:$PATH; {line}");
    let ended = capture(shell.args(["-c", &script])).unwrap();
    assert!(ended.status.success(), "{line}\n{ended:?}");
    ended.stdout + &ended.stderr
}

fn assert_tolerates_a_failure(hosts: &Masters) {
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1 failure");
    assert_has(&etcdha(hosts, 0, APPLY), "Nothing to do");
}

fn user_of_etcd(host: &Host) -> String {
    host.check(&["ps", "-o", "user=", "-C", "etcd"])
        .unwrap()
        .stdout
}

#[test]
fn three_empty_hosts_become_a_cluster_that_outlives_the_host_of_its_ca() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    let refusal = etcdha(hosts, 3, "apply --yes");
    assert_has(&refusal, "[program-missing]");
    assert_has(&refusal, "--install-etcd");
    assert!(!hosts.host("e1").path("/etc/etcd").exists());

    let created = hosts
        .run_expecting(0, &Vec::from_iter(APPLY.split(' ')))
        .stdout;
    let health = follow(hosts, &created, "endpoint health");
    assert_eq!(health.matches("is healthy").count(), 3, "{health}");
    assert_eq!(user_of_etcd(hosts.host("e2")), "etcd\n");
    assert_tolerates_a_failure(hosts);
    // The copies of the CA's key are meant to be there.
    assert_has(&etcdha(hosts, 0, "certs check"), "Nothing is wrong");

    let client = ["certs", "gen", "--client", "billing"];
    follow(
        hosts,
        &hosts.run_expecting(0, &client).stdout,
        "put word first",
    );

    edit(
        hosts,
        "etcdha.yaml",
        "\netcd:\n",
        "\netcd:\n  extraArgs: [{name: max-wals, value: '7'}]\n",
    );
    etcdha(hosts, 0, "apply --yes");
    shell(
        hosts.host("e3"),
        "grep -az ETCD_MAX_WALS=7 /proc/$(pgrep -x etcd)/environ",
    );

    hosts.host("e1").kill_all();
    edit(
        hosts,
        "etcdha.yaml",
        "- name: e1\n",
        "- name: e1\n    state: absent\n",
    );
    etcdha(hosts, 0, "apply --yes --allow-quorum-risk");
    let e4 = hosts.host("e4").address();
    etcdha(
        hosts,
        0,
        &format!("member add e4={e4} --install-etcd etcd --yes"),
    );
    assert_tolerates_a_failure(hosts);
    let read = follow(hosts, &hosts.run_expecting(0, &client).stdout, "get word");
    assert_eq!(read, "word\nfirst\n");

    let issued = hosts.run_expecting(0, &client).stdout;
    for request in [
        "user add root:hush",
        "user grant-role root root",
        "auth enable",
    ] {
        follow(hosts, &issued, request);
    }
    let discover = format!("discover {e4} -c again.yaml --user root:hush");
    assert_has(&etcdha(hosts, 0, &discover), "reaches 3 of 3 members");
}

#[test]
fn a_creation_that_is_killed_in_every_step_is_finished_by_the_same_command() {
    let hosts = &empty_hosts(&["e1", "e2", "e3"]);
    let arguments = Vec::from_iter(APPLY.split(' ').chain(["--verbose"]));
    let mut seen = std::collections::BTreeSet::new();
    loop {
        let mut run = hosts.start(&arguments);
        let mut events = std::iter::from_fn(|| run.next());
        let is_new = |event: StepEvent| matches!(event, StepEvent::Started(step) if seen.insert(step.clone()));
        if !events.any(is_new) {
            break;
        }
        run.kill();
    }
    assert!(seen.len() > 15, "{seen:?}");
    assert_tolerates_a_failure(hosts);
}

#[test]
fn a_reinstalled_host_joins_again_and_lost_data_is_never_replaced_by_an_empty_cluster() {
    let names = ["e1", "e2", "e3"];
    let hosts = &empty_hosts(&names);
    etcdha(hosts, 0, APPLY);
    let reinstall = "systemctl disable --now etcd
        rm -r /var/lib/etcd /etc/etcd /etc/systemd/system/etcd.service /usr/local/bin/etcd
        systemctl daemon-reload; userdel etcd";
    shell(hosts.host("e1"), reinstall);
    etcdha(hosts, 0, APPLY);
    assert_tolerates_a_failure(hosts);

    etcdha(hosts, 0, "snapshot save backups/");
    for name in names {
        shell(
            hosts.host(name),
            "systemctl stop etcd; rm -r /var/lib/etcd/member",
        );
    }
    assert_has(&etcdha(hosts, 3, APPLY), "etcdha restore");
    etcdha(hosts, 0, "restore backups/ --yes");
    assert_tolerates_a_failure(hosts);
}
