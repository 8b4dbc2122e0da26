//! Tests for when a member that could bootstrap a second cluster is restarted.

use etcdha_examples::first_member;
use etcdha_model::kubernetes::NodeState;
use etcdha_steps::Plan;

use super::fixtures::{facts, member, request};
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::commands::add::plan::plan;
use crate::commands::restart_guard_tests::with_apiservers;
use crate::request::AddRequest;

fn planned(change: fn(&mut Planning<AddRequest>, &mut Facts)) -> Plan {
    let mut request = request();
    let mut facts = facts(&request);
    facts.configs = vec![first_member(11, "initial-cluster-state=new")];
    change(&mut request, &mut facts);
    plan(&request, &facts).unwrap()
}

fn lines(plan: &Plan) -> Vec<String> {
    let steps = plan.steps.iter();
    let line = |step: &etcdha_steps::Step| {
        let tolerates = step.voters.unwrap().tolerates;
        format!("{}: {} [{tolerates}]", step.on, step.action)
    };
    steps.map(line).collect()
}

const RESTART: [&str; 5] = [
    "all: verify: 3 members equal at one revision [1]",
    "all: move leadership to m2 [1]",
    "m1: write etcd.yaml (state: existing) [0]",
    "m1: wait until it has restarted (≤ 3m) [1]",
    "all: verify: 3 members equal at one revision [1]",
];

#[test]
fn the_first_member_restarts_once_three_vote() {
    let growth = lines(&planned(|_, _| ()));
    assert_eq!(growth[growth.len() - RESTART.len()..], RESTART);
    let grown = planned(|_, facts| {
        let members = [member("m2", 12, false), member("m3", 13, false)];
        facts.view.members.extend(members);
        facts.joining.hosts.clear();
    });
    assert_eq!(lines(&grown), RESTART);
}

#[test]
fn an_apiserver_that_uses_no_other_member_restarts_with_it() {
    let plan = planned(|_, facts| {
        facts.surroundings = Some(with_apiservers(1));
    });
    let expected = [
        "m1: write etcd.yaml (state: existing), restart its apiserver [0]",
        RESTART[3],
        "m1: wait until the new apiserver is ready (≤ 3m) [1]",
        RESTART[4],
    ];
    assert!(lines(&plan).ends_with(&expected.map(String::from)));
    assert!(plan.notes.concat().contains("restarts with it"));
}

#[test]
fn a_restart_that_is_unsafe_or_unwanted_is_left_out() {
    let two = planned(|request, facts| {
        request.allow_two = true;
        request.names.pop();
        facts.joining.hosts.pop();
    });
    let postponed = planned(|request, _| request.existing.no_restart = true);
    let replaced = planned(|request, _| request.existing.replaced = "m1".parse().ok());
    for (plan, has_note) in [(two, true), (postponed, true), (replaced, false)] {
        assert!(!lines(&plan).concat().contains("state: existing"));
        assert_eq!(plan.notes.concat().contains("second cluster"), has_note);
    }
}

fn set_node_of_m2(facts: &mut Facts, state: NodeState) {
    let surroundings = facts.surroundings.as_mut().unwrap();
    surroundings.kubernetes = etcdha_examples::with_nodes(vec![("m2".parse().unwrap(), state)]);
}

#[test]
fn a_cordoned_node_postpones_the_restart_but_not_the_growth() {
    let growth = planned(|_, facts| set_node_of_m2(facts, NodeState::Cordoned));
    assert!(lines(&growth).concat().contains("promote"));
    let in_apply = planned(|request, facts| {
        request.existing.in_apply = true;
        let members = [member("m2", 12, false), member("m3", 13, false)];
        facts.view.members.extend(members);
        facts.joining.hosts.clear();
        set_node_of_m2(facts, NodeState::Cordoned);
    });
    for plan in [growth, in_apply] {
        assert!(!lines(&plan).concat().contains("state: existing"));
        let notes = plan.notes.concat();
        assert!(notes.contains("postponed: node m2 is"), "{notes}");
        assert!(notes.contains("etcdha member add m1"), "{notes}");
    }
}

#[test]
fn a_new_node_without_a_network_plugin_does_not_postpone_the_restart() {
    let plan = planned(|_, facts| set_node_of_m2(facts, NodeState::NotReady));
    assert!(lines(&plan).ends_with(&RESTART.map(String::from)));
}

#[test]
fn leadership_goes_to_a_new_member_by_name_because_its_id_is_not_known_yet() {
    let steps = planned(|_, _| ()).steps;
    let transfer = steps.iter().find_map(|step| match &step.action {
        etcdha_steps::Action::MoveLeader(transfer) => Some(transfer),
        _ => None,
    });
    assert_eq!(transfer.unwrap().to, None);
}

#[test]
fn a_drain_that_a_killed_run_has_left_ends_although_no_restart_is_due() {
    let plan = planned(|_, facts| {
        facts.configs.clear();
        facts.joining.hosts.clear();
        facts.surroundings = Some(crate::commands::restart_guard_tests::with_leftover_drain());
        let members = [member("m2", 12, false), member("m3", 13, false)];
        facts.view.members.extend(members);
    });
    let actions: Vec<_> = plan
        .steps
        .iter()
        .map(|step| step.action.to_string())
        .collect();
    assert_eq!(actions, ["front end: undrain 10.0.0.12:6443"]);
}
