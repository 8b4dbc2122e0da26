//! Gives a harmless cluster one hazard at a time. A command may refuse it, but if it plans, the result
//! must do no harm. The harm is stated here without any knowledge of the guards.

use etcdha_examples::{add_apiservers, inventory, name, spec_of, view};
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_inventory::{Fact, Inventory, PortSecurity};
use etcdha_model::host::DataDirState;
use etcdha_model::{ClusterId, ExtraArg, MemberId, Scheme};
use etcdha_steps::{Action, Plan, Step};

use super::clusters::{Flaw, Shape};
use super::membership::clusters::{Cluster, Member, cluster_of};
use super::membership::commands::plan_request;
use super::{interrupt_everywhere, request};
use crate::commands::enable_tls;
use crate::request::{AddRequest, RemoveRequest};
use crate::simulator::predict;
use crate::{Options, Request};

const OTHER_CLUSTER: ClusterId = ClusterId(0xbad);

fn healthy(voters: u64) -> Cluster {
    let member = |id| Member {
        id,
        votes: true,
        works: true,
        is_cordoned: false,
    };
    cluster_of(&Vec::from_iter((1..=voters).map(member)), None)
}

fn add(numbers: &[u64]) -> Request {
    let mut add = AddRequest::new(numbers.iter().copied().map(name).collect());
    add.existing.no_restart = true;
    Request::Add(add)
}

fn check_member_step(cluster: &Cluster, step: &Step) {
    let now = &cluster.inventory;
    let view = now.etcd.known().unwrap();
    let is_own = |name: &etcdha_model::NodeName| step.on == name.into();
    match &step.action {
        Action::AddLearner(_) => {
            let mut owners = now
                .hosts
                .iter()
                .filter_map(|host| host.installed.known()?.data_identity);
            assert!(
                owners.all(|(_, cluster)| cluster == view.cluster_id),
                "it may be the wrong cluster that grows"
            );
        }
        Action::WaitStarted(_) => {
            let host = cluster.facts.hosts.iter().find(|host| is_own(&host.name));
            assert_eq!(
                host.unwrap().data_dir,
                DataDirState::Empty,
                "a new member starts on old data"
            );
        }
        Action::RetireMember(_) => {
            let host = now.hosts.iter().find(|host| is_own(&host.name)).unwrap();
            let (id, cluster) = host.installed.known().unwrap().data_identity.unwrap();
            assert_eq!(
                cluster, view.cluster_id,
                "a member of another cluster is stopped"
            );
            assert!(view.member(id).is_none(), "a member that stays is stopped");
        }
        _ => {}
    }
}

/// Returns false if the request is refused.
fn changes_members(request: &Request, mut simulator: Cluster) -> bool {
    let Ok(plan) = plan_request(request, &Options::default(), &simulator) else {
        return false;
    };
    for step in &plan.steps {
        check_member_step(&simulator, step);
        simulator.apply(step);
    }
    let voters = simulator.inventory.etcd.known().unwrap().voters().count();
    assert_ne!(voters, 2, "the failure of either member ends all writes");
    true
}

#[test]
fn no_growth_ends_with_two_voters_or_uses_the_data_of_another_cluster() {
    assert!(changes_members(&add(&[2, 3]), healthy(1)));
    changes_members(&add(&[2]), healthy(1));

    let mut occupied = healthy(1);
    occupied.facts.hosts[2].data_dir = DataDirState::Member {
        member_id: MemberId(3),
        cluster_id: OTHER_CLUSTER,
    };
    changes_members(&add(&[2, 3]), occupied);

    let mut mixed = healthy(1);
    mixed.inventory.hosts[4]
        .installed
        .known_mut()
        .unwrap()
        .data_identity = Some((MemberId(5), OTHER_CLUSTER));
    changes_members(&add(&[2, 3]), mixed);
}

#[test]
fn a_removal_stops_no_member_but_the_one_that_has_left() {
    let remove = Request::Remove(RemoveRequest::new(&name(5)));
    assert!(changes_members(&remove, healthy(5)));
    let own_cluster = healthy(5).inventory.etcd.known().unwrap().cluster_id;
    for found in [(MemberId(5), OTHER_CLUSTER), (MemberId(4), own_cluster)] {
        let mut start = healthy(5);
        start.inventory.hosts[4]
            .installed
            .known_mut()
            .unwrap()
            .data_identity = Some(found);
        changes_members(&remove, start);
    }
}

/// Runs a command of `mod.rs` on three healthy members, and then again with a hazard.
fn with_and_without(kind: &str, hazard: fn(&mut Inventory)) {
    let mut shape = Shape {
        voters: 3,
        has_learner: false,
        flaws: [Flaw::None; 5],
        apiservers: 0,
        are_services: false,
        is_full: false,
        is_corrupt: false,
        releases: ["3.5.30", "3.5.30"],
        other_program: None,
    };
    let request = request(kind, &mut shape);
    let mut start = shape.inventory();
    assert!(interrupt_everywhere(&request, &Options::default(), &start) > 0);
    hazard(&mut start);
    interrupt_everywhere(&request, &Options::default(), &start);
}

#[test]
fn no_member_starts_with_a_quota_or_a_member_list_that_its_database_does_not_suit() {
    with_and_without("settings", |inventory| {
        inventory
            .declared
            .as_mut()
            .unwrap()
            .etcd
            .extra_args
            .push(ExtraArg {
                name: "quota-backend-bytes".to_owned(),
                value: (100 << 20).to_string(),
            });
    });
    with_and_without("minor upgrade", |inventory| {
        let removed = MemberJson::parse(br#"{"id":9,"peerURLs":[]}"#).unwrap();
        inventory.hosts[1]
            .database
            .known_mut()
            .unwrap()
            .members
            .push(removed);
    });
}

#[test]
fn the_end_of_plain_connections_cuts_no_apiserver_off() {
    let planned = [Scheme::Https, Scheme::Http].map(|scheme| {
        let members = view(&[(1, true), (2, true), (3, true)]);
        let spec = spec_of(3);
        let mut start = inventory(&spec, members, enable_tls::tests::POD);
        add_apiservers(&mut start, 3);
        for host in &mut start.hosts {
            host.ports = Fact::Known(PortSecurity::default());
        }
        for row in start.apiservers.known_mut().unwrap() {
            let mut url = spec.client_url(&spec.members[0]);
            url.0.scheme = scheme;
            row.pod.known_mut().unwrap().etcd.dial = vec![url];
        }
        let facts = enable_tls::Facts::of(&start, &Options::default()).unwrap();
        let Ok(plan) = enable_tls::plan(&facts, true, Plan::default()) else {
            return false;
        };
        let end = predict(start, &plan.steps);
        let served = end.hosts[0]
            .setup
            .known()
            .unwrap()
            .urls("listen-client-urls");
        assert!(
            served.iter().any(|url| url.scheme == scheme),
            "an apiserver has lost etcd"
        );
        true
    });
    assert!(planned[0]);
}
