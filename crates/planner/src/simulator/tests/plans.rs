//! The plan of each command on a usual cluster. A change of a planner shows here as a changed plan.
//!
//! `apply`, `member update` and `etcd repoint` have such tests beside their planners.

use etcdha_examples::{name, only};
use etcdha_steps::Plan;

use super::certificates::clusters::{self, Pki, prepare_rotation};
use super::clusters::{Flaw, Shape};
use super::membership::clusters::{Member, cluster_of};
use super::membership::commands::{Command, plan_request};
use super::{KINDS, plan, request};
use crate::commands::{enable_tls, remove};
use crate::request::{CertificateRequest, Existing, RemoveRequest, RotateOptions};
use crate::{Options, Request};

fn describe(title: &str, plan: &Plan) -> String {
    assert!(!plan.is_empty(), "{title}");
    let steps = plan
        .steps
        .iter()
        .map(|step| format!("  {} {}\n", step.on, step.action));
    format!("{title}\n{}", String::from_iter(steps))
}

fn describe_request(request: Request, plan: &Plan) -> String {
    let command = crate::Command {
        request,
        allow_quorum_risk: false,
    };
    describe(&command.to_string(), plan)
}

#[test]
fn maintenance() {
    let plans = KINDS.map(|kind| {
        let mut shape = Shape {
            voters: 3,
            has_learner: false,
            flaws: [Flaw::None; 5],
            apiservers: 3,
            are_services: false,
            is_full: false,
            is_corrupt: false,
            releases: ["3.5.16", "3.5.30"],
            other_program: None,
        };
        if kind == "minor upgrade" {
            shape.releases = ["3.5.30"; 2];
        }
        let request = request(kind, &mut shape);
        let plan = plan(&request, &Options::default(), &shape.inventory()).unwrap();
        describe_request(request, &plan)
    });
    insta::assert_snapshot!(plans.join("\n"));
}

#[test]
fn members() {
    let cluster = |voters, manifest| {
        let member = |id| Member {
            id,
            votes: true,
            works: true,
            is_cordoned: false,
        };
        cluster_of(&Vec::from_iter((1..=voters).map(member)), manifest)
    };
    let removal = Command::Remove {
        who: 1,
        allow_risk: false,
    };
    let mut plans = Vec::new();
    for (command, voters) in [
        (Command::Add(4), 3),
        (removal, 5),
        (Command::Replace { who: 2, with: 4 }, 3),
        (Command::Grow(3), 1),
        (Command::EnableTls, 3),
    ] {
        let manifest = (command == Command::EnableTls).then_some(enable_tls::tests::POD);
        let plan = command.plan(&cluster(voters, manifest)).unwrap();
        plans.push(describe(&format!("{command:?} of {voters}"), &plan));
    }
    let mut left = cluster(4, None);
    left.inventory.etcd.known_mut().unwrap().members.pop();
    left.inventory = only(&left.inventory, &remove::NEEDS);
    let clean = Request::Clean(RemoveRequest::new(&name(4)));
    let plan = plan_request(&clean, &Options::default(), &left).unwrap();
    plans.push(describe_request(clean, &plan));
    insta::assert_snapshot!(plans.join("\n"));
}

#[test]
fn certificates() {
    let mut cluster = Pki::USUAL.cluster();
    prepare_rotation(&mut cluster, false);
    let plans = [
        CertificateRequest::issue(Vec::new(), Existing::Renew),
        CertificateRequest::RENEW_ALL,
        CertificateRequest::RenewCa { validity: None },
        CertificateRequest::RotateCa(RotateOptions::default()),
    ];
    let plans = plans.map(|request| {
        let request = Request::Certificates(request);
        let plan = clusters::plan(&request, &Options::default(), &cluster).unwrap();
        describe_request(request, &plan)
    });
    insta::assert_snapshot!(plans.join("\n"));
}
