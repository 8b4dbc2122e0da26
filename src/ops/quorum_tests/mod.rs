//! No plan that etcdha would start loses the quorum, whoever fails next.
//!
//! The real planners get random clusters. Their steps are played on a model that only counts heads, and knows nothing of
//! `cluster::quorum`.

mod model;
mod planners;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use crate::ops::cluster_size::{joining, leaving};
use crate::ops::departures::Departures;
use crate::ops::member_replace::{Order, order};
use crate::plan::Plan;

use model::{Cluster, Member};
use planners::Planners;

const CASES: u32 = 100_000;

/// Of the cluster file: seven voters, a learner, and one host that is always free.
const HOSTS: u64 = 9;

/// Hosts go by their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Command {
    Add(u64),
    Promote(u64),
    MoveLeader(u64),
    Remove { who: u64, takes_risk: bool },
    Update { who: u64, takes_risk: bool },
    Replace { who: u64, with: u64 },
    Grow(usize),
    Shrink(usize),
}

fn cases() -> impl Strategy<Value = (Cluster, Command)> {
    let dice = (any::<[u8; 8]>(), 1..=7u64, any::<[u8; 5]>());
    dice.prop_map(|(luck, voters, [learner, kind, who, with, flag])| {
        let count = voters + u64::from(learner % 5 == 0);
        let members = (1..=count).zip(luck).map(|(id, luck)| Member {
            id,
            votes: id <= voters,
            works: luck % 7 != 0,
            // A node that joins is often not ready yet, which says nothing about its etcd.
            is_shaky: luck % 7 == 1 && id <= voters,
        });
        let [who, with] = [who, with].map(|die| 1 + u64::from(die) % (count + 1));
        let (takes_risk, size) = (flag % 4 == 0, 1 + 2 * usize::from(flag % 3));
        let command = match kind % 8 {
            0 => Command::Add(who.max(voters + 1)),
            1 => Command::Promote(who.max(voters + 1)),
            2 => Command::MoveLeader(who),
            3 => Command::Remove { who, takes_risk },
            4 => Command::Update { who, takes_risk },
            5 => Command::Replace { who, with },
            6 => Command::Grow(size),
            _ => Command::Shrink(size),
        };
        (Cluster(members.collect()), command)
    })
}

/// One command on one cluster.
struct Play<'a> {
    planners: &'a Planners,
    command: Command,
    before: &'a Cluster,
    now: Cluster,
    steps: usize,
}

impl Play<'_> {
    /// Returns at the first refusal.
    fn run(&mut self) -> Option<()> {
        let (planners, view) = (self.planners, self.now.view());
        match self.command {
            Command::Add(who) => self.apply(planners.add(&self.now, &[planners.name(who)])),
            Command::Promote(who) => self.apply(planners.promote(&self.now, who)),
            Command::MoveLeader(who) => self.apply(planners.move_leader(&self.now, who)),
            Command::Remove { who, takes_risk } => {
                self.apply(planners.remove(&self.now, planners.name(who).as_str(), takes_risk))
            }
            Command::Update { who, takes_risk } => {
                self.apply(planners.update(&self.now, who, takes_risk))
            }
            Command::Replace { who, with } => self.replace(who, with),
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
        let earlier = Departures::default();
        let add = |play: &mut Self| play.apply(planners.add(&play.now, &[planners.name(with)]));
        let remove =
            |play: &mut Self, old: &str| play.apply(planners.remove(&play.now, old, false));
        match order(&planners.spec, &self.now.view(), nodes, &earlier).ok()? {
            Order::Join | Order::CleanThenJoin => add(self),
            Order::JoinThenRemove(old) => add(self).and_then(|()| remove(self, &old)),
            Order::RemoveThenJoin(old) => remove(self, &old).and_then(|()| add(self)),
        }
    }

    fn apply(&mut self, plan: Option<Plan>) -> Option<()> {
        for step in plan?.steps {
            self.now.play(&step.action);
            self.steps += 1;
            let printed = step.voters.unwrap();
            assert_eq!(printed.voters, self.now.voters(), "{}", step.action);
            assert!(printed.tolerates <= self.now.tolerates().unwrap_or(0));
            self.judge();
        }
        Some(())
    }

    fn judge(&self) {
        let (before, now) = (self.before.tolerates(), self.now.tolerates());
        match self.command {
            // The flag names that writes wait while one of two members, or the only one, restarts.
            Command::Update {
                takes_risk: true, ..
            } if self.before.voters() < 3 => return,
            Command::Update {
                takes_risk: true, ..
            }
            | Command::Remove {
                takes_risk: true, ..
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
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(CASES)
    });
    let played = runner.run(&cases(), |case| {
        // Planners are pure, so a case that has passed would pass again.
        if seen.borrow().contains(&case) {
            return Ok(());
        }
        let mut play = Play {
            planners: &planners,
            command: case.1,
            before: &case.0,
            now: case.0.clone(),
            steps: 0,
        };
        play.run();
        let kind: String = format!("{:?}", case.1);
        let kind = kind.split(['(', ' ']).next().unwrap().to_owned();
        *started.borrow_mut().entry(kind).or_insert(0) += usize::from(play.steps > 0);
        seen.borrow_mut().insert(case);
        Ok(())
    });
    played.unwrap();
    // Planners that refused everything would have come this far, too.
    let started = started.into_inner();
    let are_many = started.values().all(|count| *count >= 10);
    assert!(started.len() == 8 && are_many, "{started:?}");
}
