//! Tests for when a member that could bootstrap a second cluster is restarted.

use etcdha_clients::apiserver::ProcessIdentity;
use etcdha_plan::{ApiserverTarget, CredentialFiles, EtcdUse, Plan, WaitApiserver};

use super::facts::{member, observed, request};
use crate::member::add::{MemberAddRequest, Observed, plan};
use crate::member::config::tests::first_member;

fn planned(change: fn(&mut MemberAddRequest, &mut Observed)) -> Plan {
    let mut request = request();
    let mut observed = observed(&request);
    observed.configs = vec![first_member(11, "initial-cluster-state=new")];
    change(&mut request, &mut observed);
    plan(&request, &observed).unwrap()
}

fn lines(plan: &Plan) -> Vec<String> {
    let steps = plan.steps.iter();
    let line = |step: &etcdha_plan::Step| {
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
    let grown = planned(|_, observed| {
        let members = [member("m2", 12, false), member("m3", 13, false)];
        observed.view.members.extend(members);
        observed.targets.clear();
    });
    assert_eq!(lines(&grown), RESTART);
}

#[test]
fn an_apiserver_that_uses_no_other_member_restarts_with_it() {
    let plan = planned(|_, observed| {
        observed.dependent_apiservers = vec![WaitApiserver {
            target: Box::new(ApiserverTarget {
                name: "m1".parse().unwrap(),
                url: "https://10.0.0.11:6443".parse().unwrap(),
                process: ProcessIdentity::default(),
                credentials: CredentialFiles::Kubeconfig {
                    on: "m1".into(),
                    path: "/admin.conf".into(),
                },
            }),
            etcd: EtcdUse::default(),
            file: "/kube-apiserver.yaml".into(),
            deadline_seconds: 180,
        }];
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
    let two = planned(|request, observed| {
        request.allow_two = true;
        request.names.pop();
        observed.targets.pop();
    });
    let postponed = planned(|request, _| request.existing.no_restart = true);
    let replaced = planned(|request, _| request.existing.replaced = "m1".parse().ok());
    for (plan, has_note) in [(two, true), (postponed, true), (replaced, false)] {
        assert!(!lines(&plan).concat().contains("state: existing"));
        assert_eq!(plan.notes.concat().contains("second cluster"), has_note);
    }
}
