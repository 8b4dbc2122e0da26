//! Lets each restart of a change of release fail, rolls the run back, and runs the command again.

use std::cell::Cell;

use etcdha_inventory::Inventory;
use etcdha_manifest::EtcdService;
use etcdha_model::MemberId;
use etcdha_model::etcd::ClusterView;
use etcdha_steps::{Action, Plan, RestartMember, Reversibility, SetDrained, Step};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::clusters::shapes;
use super::{continuing, plan, request, rules};
use crate::Options;
use crate::commands::release::is_repair;
use crate::simulator::Simulator;

const KINDS: [&str; 5] = [
    "patch upgrade",
    "minor upgrade",
    "downgrade",
    "finish upgrade",
    "take back upgrade",
];

/// Why the wait for a member fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Exits,
    /// It runs and may raise the cluster's version, but etcdha can't reach it.
    IsHidden,
}

fn without(view: &ClusterView, hidden: MemberId) -> ClusterView {
    let mut view = view.clone();
    for member in view
        .members
        .iter_mut()
        .filter(|member| member.info.id == hidden)
    {
        member.status = Err("refused".to_owned());
    }
    view
}

/// Returns the restart with the files that a host had in `before`.
fn with_old_files(restart: &RestartMember, before: &Inventory) -> RestartMember {
    let host = before.host(&etcdha_examples::name(restart.id.0)).unwrap();
    let services = host.setup.known().unwrap().service.iter();
    let old_files: Vec<_> = services
        .flat_map(EtcdService::files)
        .chain([&host.start_file.known().unwrap().file])
        .collect();
    let mut back = restart.clone();
    for file in std::iter::once(&mut back.file).chain(&mut back.more_files) {
        let old = old_files.iter().find(|old| old.path == file.path).unwrap();
        file.contents = old.text.as_str().into();
    }
    back
}

/// Undoes steps as the engine does. Returns false if the guard of a restart has stopped that.
fn roll_back(simulator: &mut Simulator, done: &[Step], start: &Inventory) -> bool {
    for step in done.iter().rev() {
        let undo = match &step.action {
            action if matches!(action.reversibility(), Reversibility::Irreversible(_)) => break,
            Action::RestartMember(restart) => {
                let inventory = &simulator.inventory;
                let needed = inventory
                    .releases_of(&etcdha_examples::name(restart.id.0))
                    .oldest_for_data;
                let view = without(inventory.etcd.known().unwrap(), restart.id);
                if restart
                    .ensure_old_release_starts("it", needed, Some(&view))
                    .is_err()
                {
                    return false;
                }
                Action::RestartMember(Box::new(with_old_files(restart, start)))
            }
            Action::SetDrained(drain) => Action::SetDrained(SetDrained {
                is_drained: !drain.is_drained,
                ..drain.clone()
            }),
            _ => continue,
        };
        simulator.apply(&Step::new(step.on.clone(), undo));
        if let Action::RestartMember(restart) = &step.action {
            rules::check_release(&simulator.inventory, restart.id);
        }
        simulator.settle();
    }
    true
}

/// Runs a plan up to the wait at `index`, which fails. Returns the cluster afterwards, and whether the
/// member has its old files back.
fn fail_at(first: &Plan, index: usize, failure: Failure, start: &Inventory) -> (Simulator, bool) {
    let mut simulator = Simulator::new(start.clone());
    first.steps[..index]
        .iter()
        .for_each(|step| simulator.apply(step));
    if failure == Failure::IsHidden {
        simulator.settle();
    }
    let is_undone = roll_back(&mut simulator, &first.steps[..index], start);
    simulator.settle();
    (simulator, is_undone)
}

#[test]
fn after_a_failed_restart_every_member_serves_and_the_command_can_finish() {
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::with_cases(200)
    });
    let [undone, kept] = [Cell::new(0), Cell::new(0)];
    let failures = prop::sample::select(&[Failure::Exits, Failure::IsHidden][..]);
    let strategy = (shapes(), prop::sample::select(&KINDS[..]), failures);
    let result = runner.run(&strategy, |(mut shape, kind, failure)| {
        let request = request(kind, &mut shape);
        let start = shape.inventory();
        let options = Options {
            allow_quorum_risk: true,
            ..Options::default()
        };
        let Some(first) = plan(&request, &options, &start)
            .ok()
            .filter(|plan| !is_repair(plan))
        else {
            return Ok(());
        };
        let waits = first
            .steps
            .iter()
            .enumerate()
            .filter(|(_, step)| matches!(step.action, Action::WaitRestarted(_)));
        for (index, _) in waits {
            let (mut simulator, is_undone) = fail_at(&first, index, failure, &start);
            let count = if is_undone { &undone } else { &kept };
            count.set(count.get() + 1);
            let view = simulator.inventory.etcd.known().unwrap();
            assert!(view.members.iter().all(|member| member.status.is_ok()));
            let again = continuing(&request, &options, &first, &start);
            for step in plan(&request, &again, &simulator.inventory).unwrap().steps {
                rules::apply_checked(&mut simulator, &step, &options);
            }
            rules::check_end(&request, &simulator.inventory, &simulator.inventory);
        }
        Ok(())
    });
    result.unwrap();
    assert!(undone.get() > 20 && kept.get() > 2, "{undone:?} {kept:?}");
}
