//! Runs every command on generated clusters, kills it after every step, and runs it again.
//!
//! The rules in `rules.rs` are stated independently of the guards, so a guard that is removed lets a
//! plan through that breaks one of them.

mod apply;
pub(crate) mod certificates;
pub(crate) mod clusters;
mod creation;
mod disagreement;
mod failures;
mod fields;
mod finished;
mod hazards;
mod lost_files;
mod master_files;
mod membership;
mod plans;
mod rebuild;
mod reset;
mod restore;
mod rules;
mod upgrade;

use std::cell::RefCell;
use std::collections::BTreeMap;

use etcdha_examples::{name, only};
use etcdha_inventory::Inventory;
use etcdha_model::{EtcdVersion, Refusal};
use etcdha_steps::{Action, Plan, Receipt};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use self::clusters::{Flaw, OTHER_PROGRAM, Shape, shapes};
use super::Simulator;
use crate::commands::release::is_repair;
use crate::request::Compaction;
use crate::{Options, PromoteRequest, ReleaseRequest, Request, commands};

/// Each case plans about thirty times, so more of them would not fit into a minute.
const MOST_CASES: u32 = 600;

const KINDS: [&str; 14] = [
    "restart all",
    "restart one",
    "settings",
    "defragment",
    "end NOSPACE",
    "compact",
    "disarm",
    "patch upgrade",
    "minor upgrade",
    "downgrade",
    "finish upgrade",
    "take back upgrade",
    "move leader",
    "promote",
];

/// Returns a request of this kind, and gives the cluster what such a request is made for.
fn request(kind: &str, shape: &mut Shape) -> Request {
    let release = |to: &str, is_downgrade| {
        Request::ChangeRelease(ReleaseRequest {
            to: to.parse().unwrap(),
            is_downgrade,
            image: None,
            binary: Some(OTHER_PROGRAM.to_owned()),
        })
    };
    let names = Vec::new();
    let request = match kind {
        "restart all" => Request::Restart { names },
        "restart one" => Request::Restart {
            names: vec![name(shape.voters)],
        },
        "settings" => Request::ApplySettings { names },
        "defragment" => Request::Defragment {
            names,
            always: false,
        },
        "end NOSPACE" => Request::EndNospace,
        "compact" => Request::Compact(Compaction::Keep(2)),
        "disarm" => Request::Disarm,
        "patch upgrade" => release("3.5.30", false),
        "minor upgrade" | "finish upgrade" => release("3.6.5", false),
        "downgrade" | "take back upgrade" => release("3.5.30", true),
        "move leader" => Request::MoveLeader {
            to: Some(name(shape.voters).to_string()),
        },
        _ => Request::Promote(PromoteRequest::new(name(shape.voters + 1).as_str())),
    };
    shape.is_full |= matches!(request, Request::EndNospace | Request::Disarm);
    shape.has_learner |= kind == "promote";
    if kind == "downgrade" {
        shape.releases = ["3.6.5", "3.6.14"];
    }
    if matches!(kind, "finish upgrade" | "take back upgrade") {
        shape.releases = ["3.5.30", "3.6.5"];
        if shape.flaws[0] == Flaw::None {
            shape.flaws[0] = Flaw::RunsNewerRelease;
        }
    }
    if let Request::ChangeRelease(target) = &request {
        shape.other_program = Some::<EtcdVersion>(target.to.clone());
    }
    request
}

fn plan(request: &Request, options: &Options, inventory: &Inventory) -> Result<Plan, Refusal> {
    commands::plan(
        request,
        options,
        &only(inventory, &commands::needs(request)),
    )
}

/// Returns the options of the run that continues the one with this plan.
fn continuing(request: &Request, options: &Options, plan: &Plan, now: &Inventory) -> Options {
    let mut receipt = Receipt::new(plan.clone(), Vec::new(), "/".into(), now.collected_at);
    let targets = match request {
        Request::Restart { names } => names.iter().map(ToString::to_string).collect(),
        _ => Vec::new(),
    };
    receipt.request = Some(etcdha_steps::Request {
        command: plan.command.clone(),
        targets,
        ..etcdha_steps::Request::default()
    });
    Options {
        interrupted: Some(Box::new(receipt)),
        ..options.clone()
    }
}

/// Kills a repair after every step, and continues it. Returns the repaired cluster.
fn interrupt_repair(
    request: &Request,
    again: &Options,
    first: &Plan,
    start: &Inventory,
) -> Inventory {
    let mut running = Simulator::new(start.clone());
    for step in &first.steps {
        rules::apply_checked(&mut running, step, again);
        let mut killed = running.clone();
        killed.settle();
        let rest = plan(request, again, &killed.inventory)
            .ok()
            .filter(is_repair);
        for step in rest.iter().flat_map(|rest| &rest.steps) {
            rules::apply_checked(&mut killed, step, again);
        }
        let view = killed.inventory.etcd.known().unwrap();
        assert!(view.has_quorum, "after {}", step.action);
        for step in &first.steps {
            if let Action::RestartMember(restart) = &step.action {
                assert!(view.member(restart.id).unwrap().status.is_ok());
            }
        }
    }
    running.inventory
}

/// Returns how many interruptions were tried.
fn interrupt_everywhere(request: &Request, options: &Options, start: &Inventory) -> usize {
    let first = match plan(request, options, start) {
        Ok(plan) => plan,
        Err(refusal) => {
            assert!(!refusal.what.contains("not collected"), "{refusal:?}");
            return 0;
        }
    };
    let again = continuing(request, options, &first, start);
    if is_repair(&first) {
        let repaired = interrupt_repair(request, &again, &first, start);
        return interrupt_everywhere(request, options, &repaired);
    }
    let mut running = Simulator::new(start.clone());
    for step in &first.steps {
        rules::apply_checked(&mut running, step, options);
        let mut killed = running.clone();
        killed.settle();
        let rest = plan(request, &again, &killed.inventory)
            .unwrap_or_else(|refusal| panic!("after {}: {refusal:?}", step.action));
        for step in &rest.steps {
            rules::apply_checked(&mut killed, step, options);
        }
        rules::check_end(request, start, &killed.inventory);
        // A restart is the only request that has work to do every time.
        if !matches!(request, Request::Restart { .. }) {
            let last = plan(request, options, &killed.inventory).unwrap();
            assert!(last.is_empty(), "after {}: {:?}", step.action, last.steps);
        }
    }
    running.settle();
    finished::assert_finished(start, &first, &running.inventory);
    first.steps.len()
}

#[test]
fn every_command_can_be_killed_after_every_step_and_run_again() {
    let cases = ProptestConfig::default()
        .cases
        .saturating_mul(2)
        .min(MOST_CASES);
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::with_cases(cases)
    });
    let interruptions = RefCell::new(BTreeMap::new());
    let strategy = (
        shapes(),
        prop::sample::select(&KINDS[..]),
        prop::bool::weighted(0.3),
    );
    let result = runner.run(&strategy, |(mut shape, kind, allow_quorum_risk)| {
        let request = request(kind, &mut shape);
        let options = Options {
            allow_quorum_risk,
            ..Options::default()
        };
        let count = interrupt_everywhere(&request, &options, &shape.inventory());
        *interruptions.borrow_mut().entry(kind).or_insert(0) += count;
        Ok(())
    });
    result.unwrap();
    // The test must not pass only because everything was refused.
    let interruptions = interruptions.into_inner();
    let tried = interruptions.values().filter(|count| **count >= 5);
    assert_eq!(tried.count(), KINDS.len(), "{interruptions:?}");
}
