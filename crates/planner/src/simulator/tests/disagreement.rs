//! Member lists that are disputed or wrong: what is reported, what is refused, and whether the
//! advice ends that.

use etcdha_examples::{POD, empty_hosts, inventory, name, spec_of, view};
use etcdha_inventory::{Fact, Inventory, Runs};
use etcdha_model::etcd::{ClusterView, EntryFlaw};
use etcdha_model::{MemberId, Refusal, RefusalId};
use etcdha_steps::{Action, Plan};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::clusters::shapes;
use super::membership::commands::plan_request;
use crate::examine::status::ClusterStatus;
use crate::findings::{FindingId, lines};
use crate::request::{AddRequest, RemoveRequest};
use crate::simulator::{Simulator, predict};
use crate::{Options, PromoteRequest, Request};

fn ready_for_changes(mut inventory: Inventory) -> Inventory {
    inventory.runs = Fact::Known(Runs::default());
    inventory
}

/// Plans with a last host that is free to join.
fn plan_with(request: &Request, options: &Options, inventory: &Inventory) -> Result<Plan, Refusal> {
    let spec = inventory.declared.as_ref().unwrap();
    let joining = empty_hosts(spec, &[spec.members.last().unwrap().name.clone()]);
    plan_request(
        request,
        options,
        &Simulator::with(inventory.clone(), joining),
    )
}

/// Returns the cluster as the collector leaves it, if all databases have these members of raft.
fn with_raft(view: ClusterView, raft: &Value) -> Inventory {
    let mut inventory = inventory(&spec_of(3), view, POD);
    for stored in inventory
        .hosts
        .iter_mut()
        .filter_map(|host| host.database.known_mut())
    {
        stored.raft = serde_json::from_value(raft.clone()).unwrap();
    }
    if let Some(view) = inventory.corrected_view() {
        inventory.etcd = Fact::Known(view);
    }
    ready_for_changes(inventory)
}

fn three() -> ClusterView {
    view(&[(1, true), (2, true), (3, true)])
}

/// Three members, and so many former ones with the same names and URLs.
fn with_former_members(count: usize) -> ClusterView {
    let mut view = three();
    for (id, mut former) in (0xa1..).zip(three().members.into_iter().cycle().take(count)) {
        former.info.id = MemberId(id);
        former.status = Err("another member answers".to_owned());
        view.members.push(former);
    }
    view
}

fn flaws(inventory: &Inventory) -> Vec<EntryFlaw> {
    let members = &inventory.etcd.known().unwrap().members;
    members
        .iter()
        .filter_map(|member| member.evidence.flaw)
        .collect()
}

fn plan(request: &Request, inventory: &Inventory) -> Result<Plan, RefusalId> {
    plan_with(request, &Options::default(), inventory).map_err(|refusal| refusal.id)
}

/// Returns the command that `status` advises for this kind of finding, if there is such a finding.
fn advice(inventory: &Inventory, id: FindingId) -> Option<Request> {
    let problems = ClusterStatus::of(inventory).unwrap().problems;
    let fix = problems
        .into_iter()
        .find(|finding| finding.id == id)?
        .fix
        .unwrap();
    assert_eq!(fix.obstacles, [""; 0], "{fix}");
    Some(fix.command.unwrap().request)
}

const RESTART: Request = Request::Restart { names: Vec::new() };

#[test]
fn entries_without_a_process_are_removed_and_no_host_is_touched() {
    for count in 1..=4 {
        let mut inventory = with_raft(with_former_members(count), &Value::Null);
        let status = ClusterStatus::of(&inventory).unwrap();
        assert_eq!((status.tolerates, status.advice()), (0, None));
        assert_eq!(plan(&RESTART, &inventory), Err(RefusalId::MembersDisagree));
        while let Some(removal) = advice(&inventory, FindingId::LeftoverEntry) {
            let steps = plan(&removal, &inventory).unwrap().steps;
            assert!(
                steps.iter().all(|step| step.on.node().is_none()),
                "{steps:?}"
            );
            inventory = predict(inventory, &steps);
        }
        let status = ClusterStatus::of(&inventory).unwrap();
        assert_eq!((status.members.len(), status.tolerates), (3, 1));
    }
}

#[test]
fn a_quorum_that_entries_without_a_process_have_taken_needs_a_recovery() {
    let mut view = with_former_members(3);
    view.has_quorum = false;
    let advice = ClusterStatus::of(&with_raft(view, &Value::Null))
        .unwrap()
        .advice();
    assert!(advice.unwrap().to_string().ends_with("etcdha recover"));
}

#[test]
fn etcd_3_6_loses_no_entry_that_raft_is_not_known_to_have() {
    let with_stranger = || view(&[(1, true), (2, true), (3, true), (7, false)]);
    for (release, mut view, raft, is_refused) in [
        ("3.6.5", with_former_members(1), Value::Null, true),
        (
            "3.6.5",
            with_former_members(1),
            json!({"voters": [1, 2, 3]}),
            true,
        ),
        (
            "3.6.5",
            with_former_members(1),
            json!({"voters": [1, 2, 3, 0xa1]}),
            false,
        ),
        ("3.6.5", with_stranger(), Value::Null, true),
        (
            "3.6.5",
            with_stranger(),
            json!({"voters": [1, 2, 3, 7]}),
            false,
        ),
        ("3.7.1", with_former_members(1), Value::Null, false),
    ] {
        for status in view
            .members
            .iter_mut()
            .flat_map(|member| &mut member.status)
        {
            status.version = release.to_owned();
        }
        let removal = Request::Remove(RemoveRequest::new(&view.members[3].info.id.to_string()));
        let inventory = with_raft(view, &raft);
        assert_eq!(
            plan(&removal, &inventory).is_err(),
            is_refused,
            "{release} {raft}"
        );
        let status = ClusterStatus::of(&inventory).unwrap();
        let advice = lines(&[status.problems, status.notes].concat()).concat();
        assert_eq!(advice.contains("member remove"), !is_refused, "{advice}");
    }
}

#[test]
fn raft_decides_who_votes_unless_a_restore_has_left_its_members_behind() {
    use EntryFlaw::{HasNoVote, HasVote, UnknownToRaft};
    let mut with_learner = three();
    with_learner.members[2].info.is_learner = true;
    let with_dead = || view(&[(1, true), (2, true), (3, true), (7, false)]);
    for (view, raft, expected) in [
        (
            three(),
            json!({"voters": [1, 2], "learners": [3]}),
            Some(HasNoVote),
        ),
        (with_learner, json!({"voters": [1, 2, 3]}), Some(HasVote)),
        (
            with_dead(),
            json!({"voters": [1, 2, 3]}),
            Some(UnknownToRaft),
        ),
        (with_dead(), json!({"voters": [1, 2, 3, 7]}), None),
        (with_dead(), json!({"voters": [1]}), None),
        (with_dead(), json!({"voters": [1, 2, 3, 99]}), None),
    ] {
        assert_eq!(
            flaws(&with_raft(view, &raft)),
            Vec::from_iter(expected),
            "{raft}"
        );
    }
}

#[test]
fn a_database_that_has_yet_to_record_a_promotion_proves_nothing() {
    for (index, is_believed) in [(99, false), (100, true)] {
        let mut inventory = inventory(&spec_of(3), three(), POD);
        for stored in inventory
            .hosts
            .iter_mut()
            .filter_map(|host| host.database.known_mut())
        {
            stored.index = index;
            stored.members[2].is_learner = true;
            stored.raft =
                serde_json::from_value(json!({"voters": [1, 2], "learners": [3]})).unwrap();
        }
        assert_eq!(inventory.corrected_view().is_some(), is_believed);
    }
}

#[test]
fn a_member_without_a_vote_is_not_counted_on_and_joins_again() {
    let inventory = with_raft(three(), &json!({"voters": [1, 2], "learners": [3]}));
    assert_eq!(ClusterStatus::of(&inventory).unwrap().tolerates, 0);
    let promote = Request::Promote(PromoteRequest::new("m3"));
    for request in [
        RESTART,
        promote,
        Request::Add(AddRequest::new(vec![name(3)])),
    ] {
        assert_eq!(
            plan(&request, &inventory),
            Err(RefusalId::MembersDisagree),
            "{request:?}"
        );
    }
    let replacement = advice(&inventory, FindingId::VoteDiffers).unwrap();
    let steps = plan(&replacement, &inventory).unwrap().steps;
    assert!(
        matches!(steps[0].action, Action::RemoveMember(_)),
        "{steps:?}"
    );
    let status = ClusterStatus::of(&predict(inventory, &steps)).unwrap();
    assert_eq!(status.tolerates, 1);
}

#[test]
fn a_member_with_its_own_list_goes_back_to_3_5_or_gets_new_data() {
    for (others, expected) in [
        ("3.5.16", "etcd downgrade --to 3.5.16"),
        ("3.6.5", "member replace m3"),
    ] {
        let mut view = three();
        for (member, release) in view.members.iter_mut().zip([others, others, "3.6.5"]) {
            member.status.as_mut().unwrap().version = release.to_owned();
        }
        let own = with_former_members(3)
            .members
            .into_iter()
            .map(|member| member.info);
        view.members[2].evidence.own_list = Some(own.collect());
        let mut inventory = with_raft(view, &Value::Null);
        inventory.declared.as_mut().unwrap().etcd =
            etcdha_model::EtcdSpec::for_version(others.parse().unwrap());
        assert_eq!(ClusterStatus::of(&inventory).unwrap().tolerates, 0);
        assert_eq!(plan(&RESTART, &inventory), Err(RefusalId::QuorumAtRisk));
        let request = advice(&inventory, FindingId::MembersDisagree).unwrap();
        let steps = plan(&request, &inventory).unwrap().steps;
        let command = crate::Command {
            request,
            allow_quorum_risk: false,
        };
        assert_eq!(command.to_string(), format!("etcdha {expected}"));
        let status = ClusterStatus::of(&predict(inventory, &steps)).unwrap();
        assert_eq!(status.tolerates, 1, "{:?}", status.problems);
    }
}

proptest! {
    #[test]
    fn no_removal_takes_the_quorum_from_the_list_of_a_member_that_stays(shape in shapes(), who in 1..=3_u64) {
        let mut shape = shape;
        shape.flaws[1] = super::clusters::Flaw::ListsFormerMembers;
        let inventory = ready_for_changes(shape.inventory());
        let removal = Request::Remove(RemoveRequest::new(name(who).as_str()));
        let options = Options { allow_quorum_risk: true, ..Options::default() };
        let steps = plan_with(&removal, &options, &inventory).unwrap_or_default().steps;
        let is_removed = steps.iter().any(|step| matches!(step.action, Action::RemoveMember(_)));
        let after = predict(inventory, &steps);
        let members = &after.etcd.known().unwrap().members;
        let working = members.iter().filter(|member| member.status.is_ok() && !member.info.is_learner).count();
        for list in members.iter().filter_map(|member| member.evidence.own_list.as_ref()) {
            prop_assert!(!is_removed || working * 2 > list.len());
        }
    }
}
