//! No plan loses the quorum, whichever member fails next, and a killed change of the members can be
//! run again.
//!
//! The votes are counted here, apart from the guards and from `etcd::quorum`.

pub(super) mod clusters;
pub(super) mod commands;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::{Fact, Inventory, Trouble};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_steps::{Action, Plan, Step, Target};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use self::clusters::{Cluster, Member, cluster_of};
use self::commands::{Command, plan_request};
use crate::commands::enable_tls::tests::POD as PLAIN_POD;
use crate::examine::doctor::Examination;
use crate::findings::FindingId;
use crate::{Options, Request};

/// Most cases are refused, so this takes more of them than other property tests.
const CASES_FACTOR: u32 = 12;
const MOST_CASES: u32 = 6000;

/// One in this many cases is also killed after every step.
const KILL_EVERY: usize = 12;

fn cases() -> impl Strategy<Value = (Vec<Member>, Command)> {
    let dice = (any::<[u8; 8]>(), 1..=7_u64, any::<[u8; 5]>());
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
        let allow_risk = flag % 4 == 0;
        let size = 1 + 2 * usize::from(flag % 3);
        let command = match kind % 11 {
            0 => Command::Add(who.max(voters + 1)),
            1 => Command::Promote(who.max(voters + 1)),
            2 => Command::MoveLeader(who),
            3 | 7 => Command::Remove { who, allow_risk },
            4 => Command::Update { who, allow_risk },
            5 => Command::Replace { who, with },
            6 => Command::Grow(size),
            8 => Command::RestartOne(who),
            9 => Command::RestartAll,
            _ => Command::EnableTls,
        };
        (members.collect(), command)
    })
}

fn view(inventory: &Inventory) -> &ClusterView {
    inventory.etcd.known().unwrap()
}

/// Returns how many more members may fail with a majority left, or `None` if there is no majority.
/// With `after_maintenance`, every cordoned node has been shut down.
fn tolerance(inventory: &Inventory, after_maintenance: bool) -> Option<usize> {
    let is_cordoned = |voter: &MemberView| {
        let mut nodes = inventory.kubernetes.nodes().iter();
        nodes.any(|(node, _)| node.as_str() == voter.info.name)
    };
    let works =
        |voter: &&MemberView| voter.status.is_ok() && !(after_maintenance && is_cordoned(voter));
    let voters = view(inventory).voters().count();
    let working = view(inventory).voters().filter(works).count();
    (0..working).rfind(|failed| (working - failed) * 2 > voters)
}

/// One command on one cluster.
#[derive(Clone)]
struct Simulation<'a> {
    command: Command,
    before: &'a Inventory,
    now: Cluster,
}

impl Simulation<'_> {
    /// Returns false if the step fails: a verification needs an answer from every member.
    fn apply(&mut self, step: &Step) -> bool {
        let members = &view(&self.now.inventory).members;
        match &step.action {
            Action::VerifyMembers(_) if members.iter().any(|member| member.status.is_err()) => {
                return false;
            }
            Action::RetireMember(retire) => {
                assert!(members.iter().all(|member| member.info.id != retire.id));
            }
            _ => {}
        }
        self.now.apply(step);
        self.command.record(step, &mut self.now.inventory);
        let now = &self.now.inventory;
        if let Action::MoveLeader(_) = step.action {
            assert!(
                view(now).leader().is_some_and(MemberView::is_healthy),
                "no working voter leads"
            );
        }
        if let Some(printed) = step.voters {
            assert_eq!(
                printed.voters,
                view(now).voters().count(),
                "{}",
                step.action
            );
            assert!(printed.tolerates <= tolerance(now, false).unwrap_or(0));
        } else {
            assert_eq!(step.on, Target::Operator, "{} names no voters", step.action);
        }
        // `member update` must leave room for a failure even while its member restarts.
        if matches!(step.action, Action::RestartMember(_))
            && !matches!(self.command, Command::Update { .. })
        {
            self.check_restart();
        } else {
            self.check_tolerance();
        }
        true
    }

    fn apply_all(&mut self, plan: &Plan) -> bool {
        plan.steps.iter().all(|step| self.apply(step))
    }

    /// One of three members may restart, although no other can fail meanwhile.
    fn check_restart(&self) {
        let now = &self.now.inventory;
        assert!(tolerance(now, false).is_some(), "writes end");
        let had_quorum = tolerance(self.before, true).is_some();
        assert!(
            tolerance(now, true).is_some() || !had_quorum,
            "a cordoned node is counted on"
        );
    }

    fn check_tolerance(&self) {
        let before = tolerance(self.before, false);
        let now = tolerance(&self.now.inventory, false);
        match self.command {
            // The flag accepts that writes pause while the only member, or one of two, restarts.
            Command::Update {
                allow_risk: true, ..
            } if view(self.before).voters().count() < 3 => return,
            Command::Update {
                allow_risk: true, ..
            }
            | Command::Remove {
                allow_risk: true, ..
            } => {
                return assert!(now.is_some(), "writes end");
            }
            Command::Replace { .. } => assert!(now >= before, "the tolerance falls"),
            _ => {}
        }
        assert!(now.is_some(), "writes end");
        assert!(now >= before.min(Some(1)), "the next failure ends writes");
        let before = tolerance(self.before, true);
        let now = tolerance(&self.now.inventory, true);
        assert!(now >= before.min(Some(1)), "a cordoned node is counted on");
    }

    /// Kills the run here, and runs the command again until it has nothing left to do.
    fn kill_and_run_again(mut self, after: &Step) {
        self.now.settle();
        let rest = self.command.plan(&self.now);
        let rest = rest.unwrap_or_else(|refusal| panic!("after {}: {refusal:?}", after.action));
        if self.apply_all(&rest) {
            self.command.check_end(&self.now.inventory);
            // A restart that a cordoned node has postponed is left for the next run.
            if crate::commands::add::postponed_restart(&rest).is_some() {
                let restart = self.command.plan(&self.now).unwrap();
                assert!(self.apply_all(&restart));
            }
            let last = self.command.plan(&self.now).unwrap();
            assert!(last.is_empty(), "after {}: {:?}", after.action, last.steps);
        }
    }
}

/// How often each kind of command has begun, has restarted a member, and was killed.
#[derive(Debug, Default)]
struct Tally {
    plans: usize,
    restarts: usize,
    kills: usize,
}

#[test]
fn no_plan_loses_the_quorum_whoever_fails_next_and_wherever_it_is_killed() {
    let tallies = RefCell::new(BTreeMap::<String, Tally>::new());
    let count = ProptestConfig::default().cases.saturating_mul(CASES_FACTOR);
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::with_cases(count.min(MOST_CASES))
    });
    let result = runner.run(&cases(), |(members, command)| {
        let before = cluster_of(
            &members,
            (command == Command::EnableTls).then_some(PLAIN_POD),
        );
        let plan = match command.plan(&before) {
            Ok(plan) if plan.is_empty() => return Ok(()),
            Ok(plan) => plan,
            Err(refusal) => {
                assert!(!refusal.what.contains("not collected"), "{refusal:?}");
                return Ok(());
            }
        };
        let mut tallies = tallies.borrow_mut();
        let kind = format!("{command:?}");
        let tally = tallies
            .entry(kind.split(['(', ' ']).next().unwrap().to_owned())
            .or_default();
        let is_killed = command.changes_members() && tally.plans.is_multiple_of(KILL_EVERY);
        tally.plans += 1;
        let mut simulation = Simulation {
            command,
            before: &before.inventory,
            now: before.clone(),
        };
        for step in &plan.steps {
            if !simulation.apply(step) {
                return Ok(());
            }
            tally.restarts += usize::from(matches!(step.action, Action::RestartMember(_)));
            if is_killed {
                tally.kills += 1;
                simulation.clone().kill_and_run_again(step);
            }
        }
        simulation.now.settle();
        super::finished::assert_finished(&before.inventory, &plan, &simulation.now.inventory);
        Ok(())
    });
    result.unwrap();
    // The test must not pass only because the planners have refused everything.
    let tallies = tallies.into_inner();
    assert!(
        tallies.len() == 10 && tallies.values().all(|tally| tally.plans >= 10),
        "{tallies:?}"
    );
    for kind in [
        "Add",
        "EnableTls",
        "Grow",
        "RestartAll",
        "RestartOne",
        "Update",
    ] {
        assert!(tallies[kind].restarts > 0, "{kind}: {tallies:?}");
    }
    for kind in ["Add", "Grow", "Remove", "Replace"] {
        assert!(tallies[kind].kills > 0, "{kind}: {tallies:?}");
    }
}

#[test]
fn an_advised_change_of_the_members_is_not_refused_unless_the_advice_says_what_comes_first() {
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::with_cases(3000)
    });
    let expected = BTreeSet::from([
        FindingId::MemberFault,
        FindingId::Learner,
        FindingId::CouldBootstrap,
        FindingId::MemberNotListed,
    ]);
    let planned = RefCell::new(BTreeSet::new());
    let tried = std::cell::Cell::new(0);
    let result = runner.run(&cases(), |(members, _)| {
        // With some seeds, 150 cases lack a learner. The further cases are only for those.
        if tried.replace(tried.get() + 1) >= 150 && expected.is_subset(&planned.borrow()) {
            return Ok(());
        }
        let mut cluster = cluster_of(&members, None);
        let inventory = &mut cluster.inventory;
        // A member that is down has lost its data, and one host of the cluster file has not joined.
        for (member, host) in members
            .iter()
            .zip(&mut inventory.hosts)
            .filter(|(member, _)| !member.works)
        {
            host.data.known_mut().unwrap().has_log = !member.votes;
            host.process = Fact::Absent;
            host.trouble = Fact::Known(Trouble::default());
        }
        let spec = inventory.declared.as_mut().unwrap();
        spec.members.truncate(members.len() + 1);
        let spec = spec.clone();
        for finding in Examination::of(&cluster.inventory, &spec, &[]).findings {
            let fix = finding.fix.clone().unwrap_or_default();
            let is_for_later = fix
                .obstacles
                .iter()
                .any(|obstacle| obstacle.starts_with("once "));
            let Some(mut command) = fix.command.filter(|_| !is_for_later) else {
                continue;
            };
            match &mut command.request {
                Request::Add(add) if add.names.is_empty() => {
                    add.names = spec
                        .members
                        .iter()
                        .map(|member| member.name.clone())
                        .collect();
                }
                Request::Add(_) | Request::Remove(_) | Request::Replace { .. } => {}
                _ => continue,
            }
            let refusal = plan_request(&command.request, &Options::default(), &cluster).err();
            // A cordoned node postpones the restart, and the refusal says so.
            assert!(
                refusal
                    .as_ref()
                    .is_none_or(|refusal| refusal.fix.contains("--no-restart")),
                "{finding}: {refusal:?}"
            );
            planned.borrow_mut().insert(finding.id);
        }
        Ok(())
    });
    result.unwrap();
    let planned = planned.into_inner();
    assert!(expected.is_subset(&planned), "{planned:?}");
}
