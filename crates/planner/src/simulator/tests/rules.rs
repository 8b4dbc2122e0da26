//! What must hold before each step, and at the end of a command.

use std::net::SocketAddr;

use etcdha_examples::name;
use etcdha_inventory::Inventory;
use etcdha_model::etcd::{ClusterView, MemberView, NOSPACE};
use etcdha_model::{EtcdVersion, MemberId};
use etcdha_steps::{Action, Step};

use crate::simulator::{CommandFacts, Simulator};
use crate::{Options, Request};

fn view(inventory: &Inventory) -> &ClusterView {
    inventory.etcd.known().unwrap()
}

fn ids(inventory: &Inventory) -> Vec<MemberId> {
    view(inventory)
        .members
        .iter()
        .map(|member| member.info.id)
        .collect()
}

pub(super) fn apply_checked(
    simulator: &mut Simulator<impl CommandFacts>,
    step: &Step,
    options: &Options,
) {
    let inventory = &simulator.inventory;
    match &step.action {
        Action::RestartMember(restart) => {
            let host = inventory.host(&name(restart.id.0)).unwrap();
            assert!(
                host.setup.known().unwrap().copies.is_empty(),
                "a copy may start instead"
            );
            assert!(
                host.data.known().unwrap().has_log,
                "a member starts without its data"
            );
            if restart.is_repair {
                assert!(
                    host.process.is_absent(),
                    "a running member restarts out of turn"
                );
            } else {
                check_turn(inventory, restart.id, options);
            }
        }
        // A full cluster takes no writes anyway, and only this ends that.
        Action::Defragment(defragment) if !view(inventory).is_full() => {
            check_turn(inventory, defragment.id, options);
        }
        Action::Disarm(disarm) => assert_eq!(disarm.kinds, [NOSPACE], "damaged data is served"),
        Action::Promote(_) => assert_ne!(view(inventory).voters().count(), 1, "two would vote"),
        _ => {}
    }
    let before = ids(inventory);
    let listed = view(inventory).clone();
    simulator.apply(step);
    assert_eq!(ids(&simulator.inventory), before, "the cluster has split");
    if let Action::RestartMember(restart) = &step.action {
        check_release(&simulator.inventory, restart.id);
        check_database(&simulator.inventory, &listed, restart.id);
    }
}

/// Checks that a member's database suits the files that it has just started with. `before` is the
/// cluster as it was until then.
fn check_database(inventory: &Inventory, before: &ClusterView, id: MemberId) {
    let host = inventory.host(&name(id.0)).unwrap();
    let member = before.member(id).unwrap();
    let quota = host
        .setup
        .known()
        .and_then(|setup| setup.value("quota-backend-bytes"));
    if let (Some(quota), Ok(status)) = (quota, &member.status) {
        assert!(
            status.db_size < quota.parse().unwrap(),
            "a database exceeds its quota"
        );
    }
    // From 3.6 on, a member takes the member list from its database.
    let reads_list = |release: Option<EtcdVersion>| release.map(|it| it.minor() >= (3, 6));
    if reads_list(member.release()) == Some(false)
        && reads_list(host.installed_release()) == Some(true)
    {
        let stored = &host.database.known().unwrap().members;
        let stored = Vec::from_iter(stored.iter().map(|member| MemberId(member.id)));
        assert_eq!(stored, ids(inventory), "a member starts with another list");
    }
}

/// Checks that the files of a member start a release which its data accepts.
pub(super) fn check_release(inventory: &Inventory, id: MemberId) {
    let host = inventory.host(&name(id.0)).unwrap();
    let needed = host.database.known().unwrap().oldest_release;
    assert!(
        Some(host.installed_release().unwrap().minor()) >= needed,
        "the release is too old for the data"
    );
}

/// Checks that the cluster can do without a member now.
fn check_turn(inventory: &Inventory, id: MemberId, options: &Options) {
    let view = view(inventory);
    assert!(
        view.alarms.iter().all(|alarm| alarm.kind == NOSPACE),
        "the data is damaged"
    );
    assert_eq!(view.learners().count(), 0, "a member is about to join");
    let voters = view.voters().count();
    let others: Vec<_> = view.voters().filter(|voter| voter.info.id != id).collect();
    assert!(
        others.iter().all(|other| other.status.is_ok()),
        "two members are down"
    );
    let may_pause = options.allow_quorum_risk || view.is_full();
    assert!(others.len() * 2 > voters || may_pause, "writes stop");
    for list in others
        .iter()
        .filter_map(|other| other.evidence.own_list.as_ref())
    {
        let has_quorum = others.len() * 2 > list.len();
        let is_down = view.member(id).unwrap().status.is_err();
        assert!(
            has_quorum || options.allow_quorum_risk || is_down,
            "another list has no quorum"
        );
    }
    let is_cordoned = |other: &&&MemberView| {
        let mut nodes = inventory.kubernetes.nodes().iter();
        nodes.any(|(node, _)| *node == name(other.info.id.0))
    };
    let reliable = others.len() - others.iter().filter(is_cordoned).count();
    let was_down = view.member(id).unwrap().status.is_err();
    assert!(
        reliable * 2 > voters || options.allow_quorum_risk || was_down || voters < 3,
        "a cordoned node is counted on"
    );
    let leads = view.leader().is_some_and(|leader| leader.info.id == id);
    assert!(
        !leads || others.is_empty(),
        "the leader stops without handing over"
    );
    let rows = inventory.apiserver_rows();
    if rows.iter().any(|row| row.node == name(id.0).as_str()) {
        let server: SocketAddr = format!("10.0.0.1{}:6443", id.0).parse().unwrap();
        let drains = inventory.hosts.last().unwrap().drains.known().unwrap();
        if rows.len() == 1 {
            assert!(may_pause, "the API pauses");
        } else {
            assert_eq!(*drains, [server], "the front end uses the wrong apiservers");
            assert!(
                rows.iter().all(|row| row.ready.is_ok()),
                "two apiservers are down"
            );
        }
    }
}

pub(super) fn check_end(request: &Request, start: &Inventory, end: &Inventory) {
    let leader = view(end).leader().expect("there is no leader");
    let takes_no_turns = matches!(
        request,
        Request::MoveLeader { .. } | Request::Promote(_) | Request::Compact(_) | Request::Disarm
    );
    if !takes_no_turns {
        let mut drains = end.hosts.iter().filter_map(|host| host.drains.known());
        assert!(drains.all(Vec::is_empty), "a drain is left");
    }
    for member in &view(end).members {
        let node = name(member.info.id.0);
        let pid = |inventory: &Inventory| {
            let process = inventory.host(&node).unwrap().process.known();
            process.map_or(0, |process| process.pid)
        };
        let restarts = pid(end) - pid(start);
        assert!(restarts <= 1, "{node} has restarted twice");
        match request {
            Request::Restart { names } => {
                assert_eq!(
                    restarts == 1,
                    names.is_empty() || names.contains(&node),
                    "{node}"
                );
            }
            Request::ApplySettings { .. } => {
                let setup = end.host(&node).unwrap().setup.known().unwrap();
                assert_eq!(setup.value("log-level"), Some("warn"));
            }
            Request::Defragment { .. } => {
                let status = member.status.as_ref().unwrap();
                assert_eq!(status.db_size, status.db_in_use);
            }
            Request::EndNospace | Request::Disarm => assert!(!view(end).is_full()),
            Request::Compact(_) => {
                let history = end.etcd_details.history.known().unwrap();
                assert_eq!(history.compacted_to.map(|revision| revision.0), Some(3));
            }
            Request::ChangeRelease(release) => {
                assert_eq!(member.release().as_ref(), Some(&release.to));
                assert_eq!(end.declared.as_ref().unwrap().etcd.version, release.to);
            }
            Request::MoveLeader { to } => assert_eq!(Some(&leader.info.name), to.as_ref()),
            Request::Promote(_) => assert!(!member.info.is_learner),
            _ => unreachable!("`membership.rs` has the commands that change the members"),
        }
    }
}
