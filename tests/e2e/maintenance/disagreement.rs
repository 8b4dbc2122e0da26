//! Member lists that are wrong after changes by hand, damaged data, and a cluster that wants a user.

use etcdha_testbed::wait;

use super::processes;
use super::wrong_release::on_the_newest_3_5;
use crate::support::{TIMEOUT, json};
use crate::takeover::fixture::{Installed, assert_has, etcdha, shell};

fn id_of(cluster: &Installed, part: &str) -> String {
    let list = cluster.etcdctl("e1", "member list");
    let line = list.lines().find(|line| line.contains(part)).unwrap();
    line.split(',').next().unwrap().to_owned()
}

/// Lets e3 join with an empty disk, at this peer port. Returns its new id.
fn join_by_hand(cluster: &Installed, port: u16, flags: &str) -> String {
    let e3 = cluster.hosts.host("e3");
    let url = format!("http://{}:{port}", e3.address());
    let added = cluster.etcdctl(
        "e1",
        &format!("member add joining --peer-urls={url}{flags}"),
    );
    let initial = added
        .lines()
        .find(|line| line.starts_with("ETCD_INITIAL_CLUSTER="))
        .unwrap();
    let initial = initial.replace("e3=", "former=").replace("joining=", "e3=");
    cluster.lose_data("e3");
    let variables = format!(
        "{initial} ETCD_INITIAL_CLUSTER_STATE=existing ETCD_LISTEN_PEER_URLS={url} \
         ETCD_INITIAL_ADVERTISE_PEER_URLS={url}"
    );
    shell(
        e3,
        &format!(
            "sed -Ei '/^ETCD_(INITIAL_CLUSTER(_STATE)?|.*_PEER_URLS)=/d' /etc/default/etcd
         printf '%s\\n' {variables} >>/etc/default/etcd
         systemctl reset-failed etcd; systemctl start etcd"
        ),
    );
    wait::until("e3 to be listed", TIMEOUT, || {
        let list = cluster.etcdctl("e1", "member list");
        anyhow::ensure!(list.contains(&format!("e3, {url}")), "{list}");
        Ok(())
    })
    .unwrap();
    id_of(cluster, &url)
}

#[test]
fn a_learner_that_is_listed_as_a_voter_and_an_entry_without_a_process_are_not_counted_on() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    cluster.etcdctl("e1", &format!("member remove {}", id_of(&cluster, ", e3,")));
    let learner = join_by_hand(&cluster, 2380, " --learner");
    let url = format!("http://{}:2380", hosts.host("e3").address());
    cluster.etcdctl("e1", &format!("member update {learner} --peer-urls={url}"));
    let status = etcdha(hosts, 5, "status");
    for part in ["tolerates 0", "it has no vote", "etcdha member replace e3"] {
        assert_has(&status, part);
    }
    assert_has(
        &etcdha(hosts, 3, "member restart e2 --yes"),
        "[members-disagree]",
    );
    etcdha(hosts, 0, "member replace e3 --yes");
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1");

    let former = id_of(&cluster, ", e3,");
    join_by_hand(&cluster, 2382, "");
    let status = etcdha(hosts, 5, "status");
    let removal = format!("member remove {former}");
    assert_has(&status, "tolerates 0");
    assert_has(&status, &removal);
    let before = processes(hosts);
    etcdha(hosts, 0, &format!("{removal} --yes"));
    assert_eq!(processes(hosts), before);
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1");
}

#[test]
fn a_member_is_rebuilt_for_damaged_files_and_never_for_a_denial() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    shell(
        hosts.host("e2"),
        "systemctl stop etcd; truncate --size 12K /var/lib/etcd/default/member/snap/db",
    );
    let status = etcdha(hosts, 5, "status");
    assert_has(&status, "the file is truncated");
    assert_has(&status, "fix: etcdha member replace e2");
    etcdha(hosts, 0, "member replace e2 --yes");

    for line in [
        "user add root:test-only",
        "user grant-role root root",
        "auth enable",
    ] {
        cluster.etcdctl("e1", line);
    }
    for (code, command) in [
        (1, "status"),
        (3, "snapshot save backups/"),
        (3, "recover rescued.db --yes"),
    ] {
        let answer = etcdha(hosts, code, command);
        assert!(
            answer.contains("ETCDHA_USER") && !answer.contains("etcdha recover"),
            "{answer}"
        );
    }
}

#[test]
fn a_member_that_also_advertises_a_shared_url_is_asked_at_its_own() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    // e1 stands in for a load balancer. etcd sorts the URLs, so this one comes first.
    let shared = format!("http://{}:2379", hosts.host("e1").address());
    let edit = format!("/^ETCD_ADVERTISE_CLIENT_URLS=/s|http|{shared},http|");
    shell(
        hosts.host("e3"),
        &format!("sed -i '{edit}' /etc/default/etcd; systemctl restart etcd"),
    );
    wait::until("e3 to publish both URLs", TIMEOUT, || {
        let list = cluster.etcdctl("e1", "member list");
        anyhow::ensure!(list.matches(&shared).count() == 2, "{list}");
        Ok(())
    })
    .unwrap();
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1");
    etcdha(hosts, 0, "member restart e3 --yes");
}

#[test]
fn a_save_asks_one_member_and_the_next_only_if_that_disagrees() {
    let cluster = on_the_newest_3_5();
    let hosts = &cluster.hosts;
    etcdha(hosts, 0, "member move-leader e1 --yes");
    cluster.etcdctl("e1", "put colour aquamarine");
    let save = |code| {
        let line = ["snapshot", "save", "backups/", "-o", "json"];
        json(&hosts.run_expecting(code, &line).stdout)
    };
    let saved = save(0);
    let witness = if saved["record"]["member"] == "e2" {
        "e3"
    } else {
        "e2"
    };
    assert_eq!(saved["record"]["equalTo"], serde_json::json!([witness]));

    for name in ["e2", "e3"] {
        let edit = format!("s/aquamarine/aquamari{name}/g");
        let database = "/var/lib/etcd/default/member/snap/db";
        let script = format!("systemctl stop etcd; sed -i {edit} {database}; systemctl start etcd");
        shell(hosts.host(name), &script);
    }
    let saved = save(5);
    let sender = &saved["record"]["member"];
    assert_eq!(saved["record"]["equalTo"], serde_json::json!([sender]));
    assert_eq!(saved["different"].as_array().unwrap().len(), 2, "{saved}");
}
