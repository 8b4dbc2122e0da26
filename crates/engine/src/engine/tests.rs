//! Tests the rollback rule with a failure at every step. The executor here keeps a set of effects
//! in memory: it simulates no server, only whether each effect is present.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use etcdha_steps::{
    Action, FileExpectation, JoinTarget, Plan, Promote, RestoredCluster, StartPod, StopPod,
    VerifyRestored, WriteFile,
};
use jiff::Timestamp;

use super::*;
use crate::load_receipt;

#[derive(Default)]
struct Effects {
    present: BTreeSet<String>,
    fail_at: Option<usize>,
    fails_after_effect: bool,
    /// A failed promotion can't be distinguished from one that took effect.
    in_doubt: bool,
    /// A reversible step that fails to undo.
    fails_to_undo: Option<&'static str>,
    /// The receipts directory is deleted while this step runs.
    receipt_lost_at: Option<(usize, PathBuf)>,
    executed: usize,
}

fn key(step: &Step) -> String {
    step.action.to_string()
}

impl Executor for Effects {
    async fn execute(
        &mut self,
        step: &Step,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let fails = self.fail_at == Some(self.executed);
        if let Some((at, receipts)) = &self.receipt_lost_at
            && *at == self.executed
        {
            std::fs::remove_dir_all(receipts).unwrap();
        }
        self.executed += 1;
        if !fails || self.fails_after_effect {
            self.present.insert(key(step));
        }
        if fails {
            Err(StepError::Message("as told".into()))
        } else {
            Ok(Outcome::Plain)
        }
    }

    async fn undo(&mut self, step: &Step, _outcome: &Outcome) -> Result<(), StepError> {
        if self.in_doubt && matches!(step.action, Action::Promote(_)) {
            return Err(StepError::Message("no answer".into()));
        }
        if self
            .fails_to_undo
            .is_some_and(|what| key(step).contains(what))
        {
            return Err(StepError::Message("it is in use".into()));
        }
        self.present.remove(&key(step));
        Ok(())
    }
}

#[derive(Default)]
struct Log(RefCell<Vec<String>>);

impl Events for Log {
    fn started(&self, index: usize, _step: &Step) {
        self.0.borrow_mut().push(format!("start {}", index + 1));
    }
    fn progress(&self, _index: usize, _progress: Progress) {}
    fn done(&self, index: usize, _step: &Step, _outcome: &Outcome) {
        self.0.borrow_mut().push(format!("done {}", index + 1));
    }
    fn failed(&self, index: usize, _step: &Step, _error: &StepError) {
        self.0.borrow_mut().push(format!("failed {}", index + 1));
    }
    fn undoing(&self, index: usize, _step: &Step) {
        self.0.borrow_mut().push(format!("undo {}", index + 1));
    }
    fn undo_failed(&self, index: usize, _step: &Step, _error: &StepError) {
        self.0
            .borrow_mut()
            .push(format!("undo failed {}", index + 1));
    }
    fn receipt_failed(&self, _error: &ReceiptError) {
        self.0.borrow_mut().push("unrecorded".to_owned());
    }
}

fn write(name: &str) -> Action {
    Action::WriteFile(WriteFile {
        what: name.into(),
        path: format!("/{name}").into(),
        mode: 0o600,
        contents: "".into(),
        expect: FileExpectation::Absent,
        starts: None,
    })
}

fn promote() -> Action {
    let member = JoinTarget {
        name: "m2".parse().unwrap(),
        peer_url: "https://10.0.0.2:2380".parse().unwrap(),
        client_url: "https://10.0.0.2:2379".parse().unwrap(),
    };
    Action::Promote(Promote {
        member,
        deadline_seconds: 1,
    })
}

/// Three steps that can be undone, one that can't, two more that can.
fn plan() -> Plan {
    let actions = [
        write("a"),
        write("b"),
        write("c"),
        promote(),
        write("d"),
        write("e"),
    ];
    let steps = actions.map(|action| Step::new("m1", action));
    Plan {
        command: "member add".into(),
        headline: String::new(),
        steps: steps.into(),
        checked: vec![],
        notes: vec![],
        ..Plan::default()
    }
}

fn run(effects: &mut Effects) -> (Result<Applied, Failure>, Vec<String>, Receipt) {
    run_plan(plan(), effects)
}

fn run_plan(plan: Plan, effects: &mut Effects) -> (Result<Applied, Failure>, Vec<String>, Receipt) {
    let dir = tempfile::tempdir().unwrap();
    let now = Timestamp::UNIX_EPOCH;
    let receipt = Receipt::new(plan, vec!["member".into(), "add".into()], "/".into(), now);
    let path = dir.path().join(receipt.file_name());
    let log = Log::default();
    let result = runtime().block_on(apply(receipt, dir.path(), effects, &log));
    (result, log.0.into_inner(), load_receipt(&path).unwrap())
}

#[test]
fn a_plan_that_succeeds_leaves_a_finished_receipt() {
    let mut effects = Effects::default();
    let (result, log, receipt) = run(&mut effects);
    assert_eq!(result.unwrap().outcomes.len(), 6);
    assert_eq!(log.len(), 12);
    assert_eq!(receipt.result, Some(RunResult::Done));
    assert!(
        receipt
            .steps
            .iter()
            .all(|step| step.state == StepState::Done)
    );
}

/// Reads its own receipt in each step, as the next run would after a kill.
struct Reader {
    receipts: PathBuf,
    seen: Vec<(Vec<StepState>, Vec<Outcome>)>,
}

impl Executor for Reader {
    async fn execute(
        &mut self,
        _step: &Step,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let names = etcdha_host::files::list(&self.receipts).unwrap();
        let name = names.iter().find(|name| !name.starts_with('.')).unwrap();
        let records = load_receipt(self.receipts.join(name)).unwrap().steps;
        let records = records.into_iter();
        self.seen
            .push(records.map(|it| (it.state, it.outcome)).unzip());
        Ok(Outcome::Noted {
            text: self.seen.len().to_string(),
        })
    }

    async fn undo(&mut self, _step: &Step, _outcome: &Outcome) -> Result<(), StepError> {
        Ok(())
    }
}

#[test]
fn the_receipt_is_up_to_date_during_each_step() {
    let dir = tempfile::tempdir().unwrap();
    let mut reader = Reader {
        receipts: dir.path().to_owned(),
        seen: Vec::new(),
    };
    let receipt = Receipt::new(plan(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
    let log = Log::default();
    let applied = runtime().block_on(apply(receipt, dir.path(), &mut reader, &log));
    assert_eq!(applied.unwrap().outcomes.len(), reader.seen.len());
    for (index, (states, outcomes)) in reader.seen.iter().enumerate() {
        let state = |at: usize| match at.cmp(&index) {
            std::cmp::Ordering::Less => StepState::Done,
            std::cmp::Ordering::Equal => StepState::Started,
            std::cmp::Ordering::Greater => StepState::Pending,
        };
        assert_eq!(*states, (0..6).map(state).collect::<Vec<_>>());
        for (number, outcome) in (1..=index).zip(outcomes) {
            let text = number.to_string();
            assert_eq!(*outcome, Outcome::Noted { text });
        }
    }
}

#[test]
fn a_failure_undoes_in_reverse_until_an_irreversible_step() {
    for fail_at in 0..6 {
        for fails_after_effect in [false, true] {
            let mut effects = Effects {
                fail_at: Some(fail_at),
                fails_after_effect,
                ..Effects::default()
            };
            let (result, log, receipt) = run(&mut effects);
            let Err(Failure::Step {
                number,
                undone,
                remaining,
                ..
            }) = result
            else {
                panic!("step {fail_at} did not fail")
            };
            assert_eq!(number, fail_at + 1);
            let barrier = if fail_at > 3 { 4 } else { 0 };
            let expected: Vec<usize> = (barrier + 1..=fail_at + 1)
                .rev()
                .filter(|&step| step != 4)
                .collect();
            assert_eq!(undone, expected, "{log:?}");
            assert_eq!(remaining, (1..=barrier).collect::<Vec<_>>());
            let kept: BTreeSet<_> = receipt.plan.steps[..barrier].iter().map(key).collect();
            if !(fails_after_effect && fail_at == 3) {
                assert_eq!(effects.present, kept);
            }
            assert!(!receipt.is_unfinished());
        }
    }
}

/// A cluster restore: two pods are stopped, the restore is verified, two apiservers are started.
fn restore_plan() -> Plan {
    let pod = |name: &str| {
        Action::StopPod(StopPod {
            release: None,
            path: format!("/{name}.yaml").into(),
            mode: 0o600,
            contents: String::new(),
            old_data: None,
        })
    };
    let start = |name: &str| {
        Action::StartPod(StartPod {
            path: format!("/{name}.yaml").into(),
            mode: 0o600,
            contents: String::new(),
            member: None,
        })
    };
    let verification = Action::ProveRestored(VerifyRestored {
        cluster: RestoredCluster {
            cluster_id: etcdha_model::ClusterId(1),
            members: Vec::new(),
            snapshot_sha256: String::new(),
            first_revision: 1,
            hash_kv: 1,
            deadline_seconds: 1,
        },
    });
    let actions = [pod("a"), pod("b"), verification, start("a"), start("b")];
    let mut plan = plan();
    plan.command = "restore data".into();
    plan.steps = actions.map(|action| Step::new("m1", action)).into();
    plan
}

#[test]
fn a_restore_is_rolled_back_only_before_it_is_verified() {
    for fail_at in 0..5 {
        let mut effects = Effects {
            fail_at: Some(fail_at),
            ..Effects::default()
        };
        let (result, log, _) = run_plan(restore_plan(), &mut effects);
        let Err(Failure::Step {
            undone, remaining, ..
        }) = result
        else {
            panic!("step {fail_at} did not fail")
        };
        let (expected, stay): (Vec<usize>, Vec<usize>) = match fail_at {
            0..=2 => ((1..=2.min(fail_at + 1)).rev().collect(), vec![]),
            _ => (vec![], (1..=fail_at).collect()),
        };
        assert_eq!((undone, remaining), (expected, stay), "{log:?}");
    }
}

#[test]
fn nothing_is_undone_before_a_promotion_that_may_have_happened() {
    let mut effects = Effects {
        fail_at: Some(3),
        fails_after_effect: true,
        in_doubt: true,
        ..Effects::default()
    };
    let (result, log, receipt) = run(&mut effects);
    let Err(Failure::Step {
        undone, remaining, ..
    }) = result
    else {
        panic!("step 4 did not fail")
    };
    assert_eq!((undone, remaining), (vec![], vec![1, 2, 3, 4]));
    assert_eq!(effects.present.len(), 4);
    assert!(log.contains(&"undo failed 4".to_owned()), "{log:?}");
    assert_eq!(receipt.steps[3].state, StepState::Started);
    assert_eq!(receipt.result, Some(RunResult::FailedPartlyApplied));
}

#[test]
fn a_rollback_stops_at_a_step_that_fails_to_undo() {
    let mut effects = Effects {
        fail_at: Some(2),
        fails_to_undo: Some("write b"),
        ..Effects::default()
    };
    let (result, log, receipt) = run(&mut effects);
    let Err(Failure::Step {
        undone, remaining, ..
    }) = result
    else {
        panic!("step 3 did not fail")
    };
    assert_eq!((undone, remaining), (vec![3], vec![1, 2]), "{log:?}");
    assert_eq!(effects.present.len(), 2);
    assert_eq!(receipt.steps[1].state, StepState::Done);
    assert!(receipt.steps[1].error.as_ref().unwrap().contains("in use"));
    assert_eq!(receipt.result, Some(RunResult::FailedPartlyApplied));
}

/// Applies the plan, and deletes its receipt during step `at`.
fn run_losing_receipt(at: usize) -> (Result<Applied, Failure>, Vec<String>, usize) {
    let dir = tempfile::tempdir().unwrap();
    let receipts = dir.path().join("receipts");
    let mut effects = Effects {
        receipt_lost_at: Some((at, receipts.clone())),
        ..Effects::default()
    };
    let receipt = Receipt::new(plan(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
    let log = Log::default();
    let result = runtime().block_on(apply(receipt, &receipts, &mut effects, &log));
    (result, log.0.into_inner(), effects.present.len())
}

#[test]
fn a_receipt_write_error_stops_the_plan_but_not_the_rollback() {
    for at in 0..3 {
        let (result, log, left) = run_losing_receipt(at);
        let Err(Failure::Step {
            undone,
            remaining,
            error,
            ..
        }) = result
        else {
            panic!("it went on without a record: {log:?}")
        };
        assert!(matches!(error, StepError::Record(_)), "{error}");
        assert_eq!(undone, (1..=at + 1).rev().collect::<Vec<_>>());
        assert_eq!((remaining, left), (vec![], 0));
    }
}

#[test]
fn after_an_irreversible_step_the_plan_continues_without_a_receipt() {
    let (result, log, done) = run_losing_receipt(3);
    assert_eq!((result.unwrap().outcomes.len(), done), (6, 6));
    assert!(log.contains(&"unrecorded".to_owned()), "{log:?}");
}

/// Applies a plan of one phase.
async fn apply(
    receipt: Receipt,
    receipts: &Path,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> Result<Applied, Failure> {
    let steps = receipt.plan.steps.clone();
    let mut journal = Journal::begin(receipt, receipts, Vec::new())?;
    let outcomes = apply_phase(&mut journal, steps, Vec::new(), executor, events).await?;
    if let Some(error) = journal.end(RunResult::Done) {
        events.receipt_failed(error);
    }
    let receipt_path = journal.path;
    Ok(Applied {
        receipt_path,
        outcomes,
    })
}

#[test]
fn a_later_phase_replaces_its_preview_and_rolls_back_alone() {
    let (dir, log) = (tempfile::tempdir().unwrap(), Log::default());
    let steps = plan().steps;
    let (first, second) = (steps[..1].to_vec(), steps[1..3].to_vec());
    let mut effects = Effects {
        fail_at: Some(2),
        ..Effects::default()
    };
    let receipt = Receipt::new(plan(), Vec::new(), "/".into(), Timestamp::now());
    let mut journal = Journal::begin(receipt, dir.path(), Vec::new()).unwrap();
    let failure = runtime().block_on(async {
        apply_phase(&mut journal, first, steps[1..].to_vec(), &mut effects, &log)
            .await
            .unwrap();
        apply_phase(&mut journal, second, Vec::new(), &mut effects, &log).await
    });
    std::assert_matches!(failure, Err(Failure::Step { number: 3, .. }));
    let receipt = load_receipt(journal.path()).unwrap();
    assert_eq!(
        (&receipt.plan.steps[..], &receipt.phases[..]),
        (&steps[..3], &[1][..])
    );
    assert_eq!(receipt.in_effect(), [1]);
    assert!(receipt.can_resume());
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

#[test]
fn an_unfinished_receipt_can_be_rolled_back_as_far_as_it_may() {
    for end in [0, 1] {
        let dir = tempfile::tempdir().unwrap();
        let mut receipt = Receipt::new(plan(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
        receipt.steps[0].state = StepState::Done;
        receipt.steps[1].state = StepState::Started;
        let path = dir.path().join(receipt.file_name());
        let mut effects = Effects::default();
        effects
            .present
            .extend(receipt.plan.steps[..2].iter().map(key));
        let log = Log::default();
        let rolled_back = roll_back(
            Journal::reopen(receipt, path.clone(), Vec::new()),
            end,
            BTreeSet::new(),
            &mut effects,
            &log,
        );
        let rolled_back = runtime().block_on(rolled_back);
        assert!(rolled_back.receipt_error.is_none());
        assert_eq!(effects.present.len(), end);
        let (expected, result) = match end {
            0 => ((vec![2, 1], vec![]), "undone"),
            _ => ((vec![2], vec![1]), "partly undone"),
        };
        assert_eq!((rolled_back.undone, rolled_back.remaining), expected);
        let receipt = load_receipt(&path).unwrap();
        assert_eq!(serde_json::json!(receipt.result), result);
    }
}

#[test]
fn after_a_promotion_that_took_no_effect_nothing_is_left() {
    let dir = tempfile::tempdir().unwrap();
    let mut receipt = Receipt::new(plan(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
    for record in &mut receipt.steps[..3] {
        record.state = StepState::Done;
    }
    receipt.steps[3].state = StepState::Started;
    assert_eq!(receipt.in_effect(), [1, 2, 3, 4]);
    let path = dir.path().join(receipt.file_name());
    let (mut effects, log) = (Effects::default(), Log::default());
    let rolled_back = runtime().block_on(roll_back(
        Journal::reopen(receipt, path.clone(), Vec::new()),
        0,
        BTreeSet::new(),
        &mut effects,
        &log,
    ));
    assert_eq!(
        (rolled_back.undone, rolled_back.remaining),
        (vec![3, 2, 1], vec![])
    );
    assert_eq!(load_receipt(&path).unwrap().in_effect(), [0; 0]);
}

#[test]
fn parallel_hosts_keep_their_order_and_are_all_rolled_back() {
    let mut plan = plan();
    plan.steps.remove(3);
    for (step, on) in plan.steps.iter_mut().zip(["m1", "m2", "m3", "m2", "m2"]) {
        step.on = on.into();
    }
    let event_log = |plan: &Plan| run_plan(plan.clone(), &mut Effects::default()).1.join(", ");
    assert!(event_log(&plan).starts_with("start 1, done 1, start 2"));
    plan.steps = plan.steps.into_iter().map(Step::independent).collect();
    assert_eq!(
        event_log(&plan),
        "start 1, start 2, start 3, done 1, done 2, done 3, start 4, done 4, start 5, done 5"
    );
    for fail_at in 0..5 {
        let mut effects = Effects {
            fail_at: Some(fail_at),
            fails_after_effect: true,
            ..Effects::default()
        };
        let (result, log, receipt) = run_plan(plan.clone(), &mut effects);
        std::assert_matches!(result, Err(Failure::Step { number, .. }) if number == fail_at + 1);
        assert_eq!(effects.executed, 3.max(fail_at + 1));
        assert!(
            effects.present.is_empty() && receipt.in_effect().is_empty(),
            "{log:?}"
        );
    }
}

#[test]
fn independent_hosts_are_rolled_back_past_one_that_fails() {
    let mut plan = plan();
    plan.steps.remove(3);
    for (step, on) in plan.steps.iter_mut().zip(["m1", "m2", "m1", "m2", "m2"]) {
        step.on = on.into();
    }
    plan.steps = plan.steps.into_iter().map(Step::independent).collect();
    let mut effects = Effects {
        fail_at: Some(4),
        fails_to_undo: Some("write d"),
        ..Effects::default()
    };
    let (result, log, _) = run_plan(plan, &mut effects);
    let Err(Failure::Step {
        undone,
        remaining,
        stuck,
        ..
    }) = result
    else {
        panic!("step 5 did not fail")
    };
    assert_eq!((undone, remaining), (vec![5, 3, 1], vec![2, 4]), "{log:?}");
    assert_eq!(Vec::from_iter(stuck), ["m2".into()]);
}
