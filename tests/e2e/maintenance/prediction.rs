//! The simulator predicts what real commands do, and a saved inventory gives the same findings.

use std::fs;

use etcdha_inventory::Inventory;
use etcdha_planner::simulator::Simulator;
use etcdha_steps::Receipt;
use etcdha_testbed::capture;

use super::discovered;
use crate::kubernetes::masters::Masters;
use crate::support::json;
use crate::takeover::fixture::{edit, etcdha};
use crate::takeover::layouts::Layout;

/// Runs `doctor` with this flag for the saved file, and returns its findings.
fn doctor(hosts: &Masters, flag: &str) -> serde_json::Value {
    let output = capture(&mut hosts.etcdha(&["doctor", flag, "saved.json", "-o", "json"])).unwrap();
    json(&output.stdout)["findings"].clone()
}

fn collect(hosts: &Masters) -> Inventory {
    let findings = doctor(hosts, "--save");
    assert!(findings.as_array().is_some_and(|all| !all.is_empty()));
    assert_eq!(doctor(hosts, "--from"), findings);
    Inventory::from_json(&fs::read(hosts.file("saved.json")).unwrap()).unwrap()
}

fn latest_receipt(hosts: &Masters) -> Receipt {
    let files = fs::read_dir(hosts.host("e1").path("/var/lib/etcdha/receipts")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let receipts = paths.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "json")
    });
    let latest = receipts.max_by_key(|path| fs::metadata(path).unwrap().modified().unwrap());
    serde_json::from_slice(&fs::read(latest.unwrap()).unwrap()).unwrap()
}

/// Describes the members, and what has happened to each host's process since `before`.
fn describe(inventory: &Inventory, before: &Inventory) -> Vec<String> {
    let view = inventory.etcd.known().unwrap();
    let leader = view.leader().map(|leader| leader.info.id);
    let members = view.members.iter().map(|member| {
        let info = &member.info;
        let state = (
            info.is_learner,
            member.is_healthy(),
            leader == Some(info.id),
        );
        format!(
            "{} at {:?}: learner, healthy, leader: {state:?}",
            info.name, info.peer_urls
        )
    });
    let hosts = inventory
        .hosts
        .iter()
        .zip(&before.hosts)
        .map(|(host, earlier)| {
            let process = match (host.process.known(), earlier.process.known()) {
                (None, _) => "none",
                (Some(now), Some(then)) if now.pid == then.pid => "the same",
                (Some(_), _) => "a new one",
            };
            format!("process on {}: {process}", host.name)
        });
    let mut lines: Vec<_> = members.chain(hosts).collect();
    lines.sort();
    lines
}

#[test]
fn the_simulator_predicts_what_is_collected_after_each_command() {
    let cluster = discovered(Layout::Kubeasz);
    let hosts = &cluster.hosts;
    etcdha(hosts, 0, "member move-leader e1 --yes");
    edit(hosts, "etcdha.yaml", "Bytes: 8Gi", "Bytes: 1Gi");
    let file = hosts.file("etcdha.yaml");
    let with_all_hosts = fs::read(&file).unwrap();
    let mut before = collect(hosts);
    for command in [
        "member move-leader e3",
        "member restart e2 e3 --settings",
        "member remove e2 --allow-quorum-risk",
        "member add e2",
    ] {
        etcdha(hosts, 0, &format!("{command} --yes"));
        let mut simulator = Simulator::new(before.clone());
        for step in &latest_receipt(hosts).plan.steps {
            simulator.apply(step);
        }
        // A removal declares its host as absent, and `doctor` would then not list its process.
        let edited = fs::read(&file).unwrap();
        fs::write(&file, &with_all_hosts).unwrap();
        let after = collect(hosts);
        fs::write(&file, edited).unwrap();
        assert_ne!(
            describe(&after, &before),
            describe(&before, &before),
            "{command}"
        );
        assert_eq!(
            describe(&simulator.inventory, &before),
            describe(&after, &before),
            "{command}"
        );
        before = after;
    }
}
