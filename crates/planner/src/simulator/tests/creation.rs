//! Kills the creation of a cluster after every step, and runs it again. The clusters are generated from
//! the numbers of their masters, workers and external members.

use std::fmt::Write;
use std::path::Path;

use etcdha_examples::empty_setup;
use etcdha_inventory::nodes::{BareHosts, EtcdHost, NewCluster, StartingMaster};
use etcdha_inventory::{Fact, Inventory};
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_model::{ClusterSpec, MemberSpec, Topology};
use etcdha_steps::{Action, InitPart, Step};
use jiff::Timestamp;

use crate::commands::apply::creation::CreationFacts;
use crate::commands::apply::tests::{bare, request, stock};
use crate::commands::apply::{ApplyFacts, create, creation, first_master};
use crate::commands::issue::tests::issuance;

fn spec(masters: usize, workers: usize, external: usize) -> ClusterSpec {
    let topology = if external == 0 { "stacked" } else { "external" };
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: {topology}\netcd: {{version: 3.5.30}}\n"
    );
    if masters > 0 {
        text += "apiserver: {controlPlaneEndpoint: 'api.prod.internal:6443'}\nfrontend: {vip: 169.254.247.1}\n";
    }
    text += "members:\n";
    let master_roles = if external == 0 {
        "etcd, control-plane"
    } else {
        "control-plane"
    };
    for (network, (letter, count, roles)) in [
        ('m', masters, master_roles),
        ('w', workers, "worker"),
        ('e', external, "etcd"),
    ]
    .into_iter()
    .enumerate()
    {
        for number in 1..=count {
            writeln!(
                text,
                "- {{name: {letter}{number}, address: 10.0.{network}.1{number}, roles: [{roles}]}}"
            )
            .unwrap();
        }
    }
    ClusterSpec::parse(&text).unwrap().spec
}

fn bare_hosts(spec: &ClusterSpec, starting: usize) -> CreationFacts {
    let host = |member: &MemberSpec| EtcdHost {
        member: member.clone(),
        has_data: false,
        has_member: false,
        unit: None,
        environment: None,
        account: None,
        has_binary: true,
        has_systemd: true,
        preparations: Vec::new(),
    };
    let inventory = Inventory::new(Some(spec.clone()), Timestamp::UNIX_EPOCH);
    let external = spec
        .etcd_members()
        .filter(|_| spec.topology == Topology::External);
    let hosts = BareHosts {
        external: external.map(host).collect(),
        keys_in_etcd: Fact::Known(0),
        ..BareHosts::default()
    };
    let mut start = CreationFacts {
        apply: ApplyFacts::new(inventory, None),
        hosts,
        cluster: None,
        issuance: Some(issuance()),
    };
    if let Some(first) = spec.control_planes().next() {
        let mut facts = stock();
        facts.nodes = spec
            .control_planes()
            .chain(spec.workers())
            .map(bare)
            .collect();
        let installed = ["v1.34.3"; 2].map(|version| version.parse().ok());
        let configure = |master| {
            let user = UserConfig::default();
            first_master::configuration(spec.clone(), &user, master, installed.clone())
                .unwrap()
                .0
        };
        let starting = Vec::from_iter(spec.control_planes().take(starting));
        let member = |master| create::one_of_first_members(spec, master, &starting).unwrap();
        let others = starting[1..].iter().map(|master| StartingMaster {
            name: master.name.clone(),
            config: configure(master),
            member: member(master),
        });
        start.cluster = Some(NewCluster {
            config: configure(first),
            first_member: member(first),
            is_resumed: false,
            others: others.collect(),
        });
        start.apply.setup = empty_setup(spec, &facts);
        start.apply.nodes = Some(facts);
    }
    start
}

/// Asserts what must hold before a step runs.
fn check(step: &Step, facts: &CreationFacts) {
    let external = &facts.hosts.external;
    let has_files = |host: &EtcdHost| host.unit.is_some() && host.environment.is_some();
    match &step.action {
        Action::SetService(set) if set.unit.starts_with("etcd.") => {
            assert!(
                external.iter().all(has_files),
                "a member would wait for one without files"
            );
        }
        Action::KubeadmInit(init) if init.part != InitPart::Preflight => {
            assert!(
                external.iter().all(|host| host.has_member),
                "an external member does not run"
            );
            assert!(
                !external
                    .iter()
                    .any(|host| could_found_a_cluster(host, external.len()))
            );
            let mut front_ends = facts.apply.setup.front_ends.known().unwrap().hosts.iter();
            let front_end = front_ends.find(|it| step.on == (&it.name).into()).unwrap();
            let names = String::from_utf8_lossy(&front_end.files[Path::new("/etc/hosts")].bytes);
            assert!(
                matches!(init.part, InitPart::Ca | InitPart::Keys)
                    || names.contains("api.prod.internal"),
                "kubeadm could not reach the endpoint"
            );
        }
        _ => {}
    }
}

/// Returns true if one of several members would start a second cluster after the loss of its data.
fn could_found_a_cluster(host: &EtcdHost, members: usize) -> bool {
    let environment = String::from_utf8_lossy(host.environment.as_deref().unwrap_or_default());
    members > 1 && !environment.contains("existing")
}

/// Plans each phase when its turn comes, and takes at most `limit` steps. Returns how many it took.
fn create(spec: &ClusterSpec, facts: &mut CreationFacts, limit: usize) -> usize {
    let mut planning = request();
    planning.spec = spec.clone();
    let mut count = 0;
    for phase in creation::phases(spec) {
        for step in phase.plan(&planning, facts).unwrap().steps {
            if count == limit {
                return count;
            }
            check(&step, facts);
            *facts = facts.clone().predict(&[step]);
            count += 1;
        }
    }
    count
}

#[test]
fn after_a_kill_at_any_step_the_next_run_creates_the_same_cluster() {
    let shapes = [
        (0, 0, 0),
        (1, 1, 0),
        (1, 1, 1),
        (3, 1, 0),
        (3, 1, 2),
        (3, 3, 0),
        (3, 3, 2),
    ];
    for (masters, starting, workers) in shapes {
        for external in [0, 1, 3]
            .into_iter()
            .filter(|external| masters + external > 0)
        {
            let spec = spec(masters, workers, external);
            let start = bare_hosts(&spec, starting);
            for limit in 0..create(&spec, &mut start.clone(), usize::MAX) {
                let mut facts = start.clone();
                create(&spec, &mut facts, limit);
                create(&spec, &mut facts, usize::MAX);
                let members = &facts.hosts.external;
                assert_eq!(members.len(), external);
                assert!(
                    members
                        .iter()
                        .all(|host| host.has_member && !could_found_a_cluster(host, external))
                );
                let nodes = facts.apply.nodes.iter().flat_map(|all| &all.nodes);
                assert_eq!(nodes.filter(|node| node.has_apiserver()).count(), starting);
            }
        }
    }
}
