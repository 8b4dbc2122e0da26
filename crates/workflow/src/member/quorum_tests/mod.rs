//! Property test: no plan that etcdha would start loses the quorum, whichever member fails next.
//!
//! The real planners get random clusters. Their steps are simulated on a model that only counts
//! votes and is independent of `etcd::quorum`.
//!
//! It plays the commands that change the members, `certs enable-tls`, and `member restart`, whose
//! `Rolling` also plans the turns of upgrades, `defrag` and changes of a CA.

mod model;
mod planners;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::PendingRemovals;
use etcdha_plan::{Action, Plan, Target};
use model::{Cluster, Member};
use planners::Planners;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::replace::{ReplaceStrategy, choose_strategy};
use crate::cluster::size::{joining, leaving};

/// Most cases are refused, so this takes more than other property tests. The soak reaches the limit.
const CASES_FACTOR: u32 = 80;
const MOST_CASES: u32 = 100_000;

/// Hosts in the cluster file: seven voters, a learner, and one host that is always free.
const HOSTS: u64 = 9;

/// A command under test. Hosts are identified by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Command {
    Add(u64),
    Promote(u64),
    MoveLeader(u64),
    Remove { who: u64, allow_risk: bool },
    Update { who: u64, allow_risk: bool },
    Replace { who: u64, with: u64 },
    Grow(usize),
    Shrink(usize),
    RestartOne(u64),
    RestartAll,
    EnableTls,
}

fn cases() -> impl Strategy<Value = (Cluster, Command)> {
    let dice = (any::<[u8; 8]>(), 1..=7u64, any::<[u8; 5]>());
    dice.prop_map(|(roll, voters, [learner, kind, who, with, flag])| {
        let count = voters + u64::from(learner % 5 == 0);
        let members = (1..=count).zip(roll).map(|(id, roll)| Member {
            id,
            votes: id <= voters,
            works: roll % 7 != 0,
            // A node that joins is often not ready yet, which says nothing about its etcd.
            is_cordoned: roll % 7 == 1 && id <= voters,
        });
        let [who, with] = [who, with].map(|die| 1 + u64::from(die) % (count + 1));
        let (allow_risk, size) = (flag % 4 == 0, 1 + 2 * usize::from(flag % 3));
        let command = match kind % 11 {
            0 => Command::Add(who.max(voters + 1)),
            1 => Command::Promote(who.max(voters + 1)),
            2 => Command::MoveLeader(who),
            3 => Command::Remove { who, allow_risk },
            4 => Command::Update { who, allow_risk },
            5 => Command::Replace { who, with },
            6 => Command::Grow(size),
            7 => Command::Shrink(size),
            8 => Command::RestartOne(who),
            9 => Command::RestartAll,
            _ => Command::EnableTls,
        };
        (Cluster(members.collect()), command)
    })
}

/// The simulation of one command on one cluster.
struct Simulation<'a> {
    planners: &'a Planners,
    command: Command,
    before: &'a Cluster,
    now: Cluster,
    steps: usize,
    restarts: usize,
}

impl Simulation<'_> {
    /// Returns at the first refusal, or step that fails.
    fn run(&mut self) -> Option<()> {
        let (planners, view) = (self.planners, self.now.view());
        match self.command {
            Command::Add(who) => self.apply(planners.add(&self.now, &[planners.name(who)])),
            Command::Promote(who) => self.apply(planners.promote(&self.now, who)),
            Command::MoveLeader(who) => self.apply(planners.move_leader(&self.now, who)),
            Command::Remove { who, allow_risk } => {
                self.apply(planners.remove(&self.now, planners.name(who).as_str(), allow_risk))
            }
            Command::Update { who, allow_risk } => {
                self.apply(planners.update(&self.now, who, allow_risk))
            }
            Command::Replace { who, with } => self.replace(who, with),
            Command::RestartOne(who) => {
                self.apply(planners.restart(&self.now, &[planners.name(who)]))
            }
            Command::RestartAll => self.apply(planners.restart(&self.now, &[])),
            Command::EnableTls => self.apply(planners.enable_tls(&self.now)),
            Command::Grow(size) => {
                let names = joining(&planners.spec, &view, size).ok()?;
                self.apply(planners.add(&self.now, &names))
            }
            Command::Shrink(size) => loop {
                let next = leaving(&planners.spec, &self.now.view(), size);
                self.apply(planners.remove(&self.now, next.first()?, false))?;
            },
        }
    }

    fn replace(&mut self, who: u64, with: u64) -> Option<()> {
        let planners = self.planners;
        let nodes = (planners.node(who), planners.node(with));
        let earlier = PendingRemovals::default();
        let add = |simulation: &mut Self| {
            simulation.apply(planners.add(&simulation.now, &[planners.name(with)]))
        };
        let remove = |simulation: &mut Self, old: &str| {
            simulation.apply(planners.remove(&simulation.now, old, false))
        };
        match choose_strategy(&planners.spec, &self.now.view(), nodes, &earlier).ok()? {
            ReplaceStrategy::Join | ReplaceStrategy::CleanThenJoin => add(self),
            ReplaceStrategy::JoinThenRemove(old) => add(self).and_then(|()| remove(self, &old)),
            ReplaceStrategy::RemoveThenJoin(old) => remove(self, &old).and_then(|()| add(self)),
        }
    }

    fn apply(&mut self, plan: Option<Plan>) -> Option<()> {
        for step in plan?.steps {
            if self.now.fails(&step.action) {
                return None;
            }
            self.now.apply(&step);
            self.steps += 1;
            if let Some(printed) = step.voters {
                assert_eq!(printed.voters, self.now.voters(), "{}", step.action);
                assert!(printed.tolerates <= self.now.tolerates().unwrap_or(0));
            } else {
                assert_eq!(step.on, Target::Operator, "{} names no voters", step.action);
            }
            let is_restart = matches!(step.action, Action::RestartMember(_));
            self.restarts += usize::from(is_restart);
            // `member update` must leave room for a failure even while its member restarts.
            if is_restart && !matches!(self.command, Command::Update { .. }) {
                self.check_restart();
            } else {
                self.check_invariants();
            }
        }
        Some(())
    }

    /// One of three members may restart, although no other can fail meanwhile.
    fn check_restart(&self) {
        assert!(self.now.tolerates().is_some(), "writes end");
        let had_quorum = self.before.after_maintenance().tolerates().is_some();
        let has_quorum = self.now.after_maintenance().tolerates().is_some();
        assert!(has_quorum || !had_quorum, "a cordoned node is counted on");
    }

    fn check_invariants(&self) {
        let (before, now) = (self.before.tolerates(), self.now.tolerates());
        match self.command {
            // The flag accepts that writes pause while the only member, or one of two, restarts.
            Command::Update {
                allow_risk: true, ..
            } if self.before.voters() < 3 => return,
            Command::Update {
                allow_risk: true, ..
            }
            | Command::Remove {
                allow_risk: true, ..
            } => {
                return assert!(now.is_some(), "writes end");
            }
            Command::Replace { .. } => assert!(now >= before, "tolerance falls"),
            _ => {}
        }
        assert!(now.is_some(), "writes end");
        assert!(now >= before.min(Some(1)), "the next failure ends writes");
        let [before, now] = [self.before, &self.now].map(|it| it.after_maintenance().tolerates());
        assert!(now >= before.min(Some(1)), "a cordoned node is counted on");
    }
}

#[test]
fn no_plan_loses_the_quorum_whoever_fails_next() {
    let planners = Planners::new();
    let (seen, started) = (RefCell::new(BTreeSet::new()), RefCell::new(BTreeMap::new()));
    let restarting = RefCell::new(BTreeSet::new());
    let count = ProptestConfig::default().cases.saturating_mul(CASES_FACTOR);
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(count.min(MOST_CASES))
    });
    let result = runner.run(&cases(), |case| {
        // Planners are pure, so a case that has passed would pass again.
        if seen.borrow().contains(&case) {
            return Ok(());
        }
        let mut simulation = Simulation {
            planners: &planners,
            command: case.1,
            before: &case.0,
            now: case.0.clone(),
            steps: 0,
            restarts: 0,
        };
        simulation.run();
        let kind: String = format!("{:?}", case.1);
        let kind = kind.split(['(', ' ']).next().unwrap().to_owned();
        if simulation.restarts > 0 {
            restarting.borrow_mut().insert(kind.clone());
        }
        *started.borrow_mut().entry(kind).or_insert(0) += usize::from(simulation.steps > 0);
        seen.borrow_mut().insert(case);
        Ok(())
    });
    result.unwrap();
    // Guard against passing only because the planners refused everything.
    let started = started.into_inner();
    let are_many = started.values().all(|count| *count >= 10);
    assert!(started.len() == 11 && are_many, "{started:?}");
    let restarting = restarting.into_inner();
    for kind in [
        "Add",
        "EnableTls",
        "Grow",
        "RestartAll",
        "RestartOne",
        "Update",
    ] {
        assert!(restarting.contains(kind), "{kind} is not in {restarting:?}");
    }
}
