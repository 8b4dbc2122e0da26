//! One case for each guard of the commands that no other test reaches.

use etcdha_examples::{POD, inventory, name, spec_of, view};
use etcdha_inventory::{Access, Fact, Inventory};
use etcdha_model::MemberId;
use etcdha_model::etcd::{Alarm, ClusterView};

use crate::{Options, PromoteRequest, ReleaseRequest, Request};

fn etcd(inventory: &mut Inventory) -> &mut ClusterView {
    inventory.etcd.known_mut().unwrap()
}

fn stop(inventory: &mut Inventory, index: usize) {
    etcd(inventory).members[index].status = Err("connection refused".to_owned());
    inventory.hosts[index].process = Fact::Absent;
}

/// Raises the alarm of a full database.
pub(super) fn fill(inventory: &mut Inventory) {
    let view = etcd(inventory);
    view.alarms.push(Alarm {
        member: MemberId(1),
        kind: "NOSPACE".to_owned(),
    });
    for member in &mut view.members {
        let errors = &mut member.status.as_mut().unwrap().errors;
        errors.push("memberID:1 alarm:NOSPACE ".to_owned());
    }
}

fn release(to: &str, is_downgrade: bool) -> Request {
    Request::ChangeRelease(ReleaseRequest {
        to: to.parse().unwrap(),
        is_downgrade,
        image: Some(format!("etcd:{to}")),
        binary: None,
    })
}

fn restart(number: u64) -> Request {
    Request::Restart {
        names: vec![name(number)],
    }
}

/// Asserts that `change` makes a healthy cluster of three refuse the request for that reason.
#[track_caller]
fn assert_refused(request: &Request, reason: &str, change: impl FnOnce(&mut Inventory)) {
    let mut inventory = inventory(&spec_of(4), view(&[1, 2, 3].map(|id| (id, true))), POD);
    change(&mut inventory);
    let refusal = super::plan(request, &Options::default(), &inventory).unwrap_err();
    assert!(refusal.what.contains(reason), "{refusal:?}");
}

#[test]
fn defragmenting_does_not_claim_to_end_the_alarm_of_a_full_database() {
    let request = Request::Defragment {
        names: Vec::new(),
        always: true,
    };
    assert_refused(&request, "defragmenting alone does not end", fill);
}

#[test]
fn a_restart_needs_a_member_whose_process_is_seen() {
    assert_refused(&restart(4), "m4 is not a member", |_| {});
    assert_refused(&restart(2), "its process can't be seen", |inventory| {
        inventory.hosts[1].process = Fact::Absent;
    });
}

#[test]
fn a_restart_names_the_cause_for_which_another_member_is_down() {
    assert_refused(&restart(1), "member/wal does not exist", |inventory| {
        stop(inventory, 2);
        inventory.hosts[2].data.known_mut().unwrap().has_log = false;
    });
}

#[test]
fn another_release_needs_members_that_answer_on_hosts_that_run_programs() {
    let patch = release("3.5.30", false);
    assert_refused(&patch, "m2 does not tell", |inventory| {
        let versions = &mut inventory.etcd_details.cluster_versions;
        versions.insert(MemberId(2), Fact::Unreadable("no answer".to_owned()));
    });
    assert_refused(&patch, "can't be checked for etcd 3.5.30", |inventory| {
        inventory.hosts[1].access = Fact::Known(Access::FilesOnly);
    });
    assert_refused(&release("3.6.9", false), "m2", |inventory| {
        for member in &mut etcd(inventory).members {
            member.status.as_mut().unwrap().version = "3.5.30".to_owned();
        }
        stop(inventory, 1);
    });
    assert_refused(&release("3.4.37", true), "no call to lower", |_| {});
}

#[test]
fn only_a_member_that_works_leads_or_gets_a_vote() {
    let to_m3 = Request::MoveLeader {
        to: Some("m3".to_owned()),
    };
    assert_refused(&to_m3, "m3 can't lead", |inventory| stop(inventory, 2));
    let promote = |name| Request::Promote(PromoteRequest::new(name));
    assert_refused(&promote("m2"), "not able to vote", |inventory| {
        let members = &mut etcd(inventory).members;
        members.truncate(2);
        members[1].info.is_learner = true;
        stop(inventory, 1);
    });
    assert_refused(&promote("m2"), "two voting members", |inventory| {
        let members = &mut etcd(inventory).members;
        members.truncate(2);
        members[1].info.is_learner = true;
    });
}

#[test]
fn the_command_that_a_refusal_names_makes_way_for_the_refused_one() {
    type Change = fn(&mut Inventory);
    let with_learner =
        |inventory: &mut Inventory| etcd(inventory).members[2].info.is_learner = true;
    let cases: [(_, Change); 3] = [
        (Request::DEFRAGMENT, fill),
        (Request::MoveLeader { to: None }, fill),
        (Request::RESTART, with_learner),
    ];
    for (request, change) in cases {
        let mut inventory = inventory(&spec_of(3), view(&[1, 2, 3].map(|id| (id, true))), POD);
        change(&mut inventory);
        let options = Options::default();
        let advice = super::plan(&request, &options, &inventory)
            .unwrap_err()
            .advice();
        let first = advice.all_commands().next().unwrap();
        let steps = super::plan(&first.request, &options, &inventory)
            .unwrap()
            .steps;
        let after = crate::simulator::predict(inventory, &steps);
        assert_eq!(
            super::plan(&request, &options, &after).err(),
            None,
            "{advice}"
        );
    }
}
