//! One command as one unit: it owns the hosts, the lock and one receipt for all its phases.
//!
//! A command observes and plans without a lock, so that an unanswered prompt blocks nobody. Once it
//! has the lock, its plan is refused if another run has written a receipt in the meantime.
//!
//! A lock that another run holds is reported before the plan. If a run has lost its connection and
//! another one has held the lock meanwhile, it neither goes on nor rolls back. A resumed command must
//! plan for the cluster of its receipt.
//!
//! The receipt holds the request: the command, the members that it was resolved to, and its options
//! by name, whether a flag or a variable set them. The command line in a receipt of 0.1.0 is parsed
//! into such a request.

mod active;
mod baseline;
pub mod phases;
mod record;
mod scope;
mod unfinished;

use etcdha_model::request::Query;
use etcdha_planner::commands::{ending, repair};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Once, OnceLock};
use std::time::Duration;

pub use active::ActiveRun;
use baseline::Baseline;
use etcdha_engine::{Failure, ReceiptError};
use etcdha_host::files::FileError;
use etcdha_host::lock::{LockError, RunLock, holder};
use etcdha_host::trust::{InsecurePermissions, ensure_trusted};
use etcdha_host::{Hosts, locked, machine};
use etcdha_model::RefusalId;
use etcdha_steps::{ClusterRecord, Ending, Plan, Receipt, Request, RunResult};
pub use scope::Scope;
pub use unfinished::Unfinished;

use crate::receipts::owner::{Owner, owner};
use crate::receipts::store;
use crate::{Cluster, ObserveError, Refusal};

/// What the operator asked for.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// The request. Until a run resolves them, its targets are all its operands.
    pub request: Request,
    /// The command line as typed, without secrets.
    pub arguments: Vec<String>,
    /// The receipt that `resume` continues.
    pub resumed: Option<Receipt>,
    /// The value of `--timeout`; zero for a command that has no such flag.
    pub timeout: Duration,
    /// True for a repair. An unfinished run does not block it, unless that has stopped programs on purpose.
    pub is_repair: bool,
}

/// The state of one command.
#[derive(Debug)]
pub struct Run {
    invocation: Invocation,
    /// The directory with receipts, backups and locks.
    state: PathBuf,
    cluster: OnceLock<(ClusterRecord, Hosts)>,
    /// The cluster as the command has loaded it.
    declared: OnceLock<Cluster>,
    pending: Mutex<record::Pending>,
    baseline: Mutex<Baseline>,
    unfinished: OnceLock<Option<Unfinished>>,
    /// The `command` of the plan that was checked last.
    planned: Mutex<Option<String>>,
    /// What has to follow the next plan that is applied.
    ending: Mutex<Ending>,
    /// The run that this one continues is closed only once.
    closing: Once,
}

/// Why a run did not begin or did not finish.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Facts could not be collected, or a plan was refused.
    #[error(transparent)]
    Observe(#[from] ObserveError),
    /// A lock is held by another run, or can't be taken.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// Others could have written to the state directory.
    #[error(transparent)]
    InsecureState(#[from] InsecurePermissions),
    /// Another run has written this receipt since the plan was made.
    #[error("another run has changed this cluster since the plan was made")]
    Stale(PathBuf),
    /// An earlier run must be dealt with first.
    #[error("{0}")]
    Unfinished(Box<Unfinished>),
    /// A step failed.
    #[error(transparent)]
    Step(#[from] Box<Failure>),
    /// Earlier phases are in effect, and the next one could not be planned.
    #[error("the run stopped between two phases")]
    Stopped {
        /// The headlines of the phases that are done.
        done: Vec<String>,
        receipt: PathBuf,
        /// The reason.
        #[source]
        cause: ObserveError,
    },
}

impl From<Refusal> for RunError {
    fn from(refusal: Refusal) -> Self {
        Self::Observe(refusal.into())
    }
}

impl Run {
    /// Begins a command. Call it before anything is observed.
    pub fn new(invocation: Invocation, state: PathBuf) -> Self {
        Self {
            invocation,
            baseline: Mutex::new(Baseline::new(&state.join("receipts"))),
            state,
            cluster: OnceLock::new(),
            declared: OnceLock::new(),
            pending: Mutex::default(),
            unfinished: OnceLock::new(),
            planned: Mutex::default(),
            ending: Mutex::default(),
            closing: Once::new(),
        }
    }

    /// Begins the command that `resume` repeats. It relies on the receipts that this run has read.
    pub fn resume(&self, invocation: Invocation, state: PathBuf) -> Self {
        let run = Self::new(invocation, state);
        locked(&run.baseline).inherit(&locked(&self.baseline));
        run
    }

    /// What the command was asked to do.
    pub fn request(&self) -> &Request {
        &self.invocation.request
    }

    /// Returns true if `doctor --fix` has started the command, or the run that it resumes.
    pub fn is_by_doctor(&self) -> bool {
        self.invocation.is_repair
    }

    /// Begins a run of the same command that keeps its receipts apart.
    pub fn with_state(&self, state: PathBuf) -> Self {
        Self::new(self.invocation.clone(), state)
    }

    /// Names the cluster that the command works on, once its hosts are connected.
    pub fn attach(&self, cluster: &Cluster) {
        self.declared.get_or_init(|| cluster.clone());
        self.cluster.get_or_init(|| {
            locked(&self.baseline).add_hosts(&cluster.hosts);
            (ClusterRecord::of(cluster), cluster.hosts.clone())
        });
    }

    /// The ssh connections.
    pub fn hosts(&self) -> Hosts {
        let cluster = self.cluster.get();
        cluster.map(|(_, hosts)| hosts.clone()).unwrap_or_default()
    }

    /// The directory with receipts, backups and locks.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// The directory with this machine's receipts.
    pub fn receipts(&self) -> PathBuf {
        self.state.join("receipts")
    }

    /// The directory for backups of replaced or removed files, on the host they came from.
    pub fn backups(&self) -> PathBuf {
        self.state.join("backups")
    }

    /// The members that the resumed run had resolved its request to.
    pub fn resumed_targets(&self) -> Option<&[String]> {
        Some(&self.invocation.resumed.as_ref()?.request.as_ref()?.targets)
    }

    /// Fetches the receipts of other operators from the hosts.
    ///
    /// # Errors
    /// The state directory can't be read or written.
    pub fn fetch_receipts(&self) -> Result<(), ReceiptError> {
        self.fetch_newest_receipts(store::MAX_FETCHED)
    }

    /// As [`Run::fetch_receipts`], but also the oldest ones, for a command that reverts a change
    /// which may be years old.
    ///
    /// # Errors
    /// As there.
    pub fn fetch_all_receipts(&self) -> Result<(), ReceiptError> {
        self.fetch_newest_receipts(usize::MAX)
    }

    fn fetch_newest_receipts(&self, count: usize) -> Result<(), ReceiptError> {
        let on_hosts = locked(&self.baseline).on_hosts().to_vec();
        let written = store::fetch(on_hosts, &self.receipts(), count)?;
        locked(&self.baseline).accept(&written);
        Ok(())
    }

    /// The cluster's run that was interrupted, has failed half way, or is still under way.
    pub fn unfinished(&self) -> Option<&Unfinished> {
        let (cluster, _) = self.cluster.get()?;
        let find = || {
            let on_hosts = locked(&self.baseline).on_hosts().to_vec();
            let (path, receipt) = unfinished::find(&self.receipts(), &on_hosts, cluster)?;
            let is_running = Scope::of_receipt(&receipt, None).is_locked(self);
            Some(Unfinished {
                receipt,
                path,
                is_running,
            })
        };
        self.unfinished.get_or_init(find).as_ref()
    }

    /// The receipt of the unfinished run that this command continues.
    pub fn interrupted(&self) -> Option<&Receipt> {
        let found = self.unfinished().filter(|it| !it.is_running);
        found.map(|it| &it.receipt).filter(|it| self.continues(it))
    }

    /// Returns what depends on a plan, and on the runs that it continues. The plan's receipt will record
    /// that. A repair changes only what is broken, so it has no ending.
    pub fn ending_of(&self, scope: &Scope, plan: &Plan) -> Ending {
        let mut due = Ending::default();
        let has_ending = scope.cluster_record().is_some() && !self.is_by_doctor();
        if let Some(spec) = self.declared.get().filter(|_| has_ending) {
            *locked(&self.planned) = Some(plan.command.clone());
            if let Some(earlier) = self.interrupted() {
                due.clone_from(&earlier.ending);
                // Its later phases may have gained steps since then, and 0.4.0 recorded no ending.
                ending::add(
                    &mut due,
                    &earlier.plan,
                    spec,
                    self.edits_file(&earlier.plan),
                );
            }
            ending::add(&mut due, plan, spec, self.edits_file(plan));
        }
        locked(&self.ending).clone_from(&due);
        due
    }

    /// Checks that a plan may be applied, before it is shown.
    ///
    /// # Errors
    /// A resumed command would change another cluster, another run is unfinished, or the cluster file
    /// would bring back what was removed.
    pub fn check(&self, scope: &Scope, plan: &Plan) -> Result<(), RunError> {
        *locked(&self.planned) = Some(plan.command.clone());
        self.ensure_same_cluster(scope)?;
        // A run that is under way shows as a held lock.
        match self.blocker(scope, plan).filter(|it| !it.is_running) {
            Some(unfinished) => Err(RunError::Unfinished(Box::new(unfinished.clone()))),
            None if scope.cluster_record().is_some() => Ok(self.check_against_record(plan)?),
            None => Ok(()),
        }
    }

    fn blocker(&self, scope: &Scope, plan: &Plan) -> Option<&Unfinished> {
        scope
            .cluster_record()
            .filter(|_| store::concerns_hosts(plan))?;
        let is_repair = self.is_repair(plan);
        let blocks =
            |it: &&Unfinished| !(self.continues(&it.receipt) || is_repair && it.allows_repairs());
        self.unfinished().filter(blocks)
    }

    /// Returns true if this plan is applied beside an unfinished run, which stays unfinished.
    fn is_repair(&self, plan: &Plan) -> bool {
        let is_beside_another = || {
            self.unfinished()
                .is_some_and(|it| !self.continues(&it.receipt))
        };
        plan.command == repair::COMMAND || (self.invocation.is_repair && is_beside_another())
    }

    /// True if this command does what the run of a receipt set out to do.
    fn continues(&self, receipt: &Receipt) -> bool {
        let Invocation {
            request, resumed, ..
        } = &self.invocation;
        let is_resumed = resumed
            .as_ref()
            .is_some_and(|it| it.started_at == receipt.started_at);
        let request = Request {
            targets: self.named_members(),
            ..request.clone()
        };
        is_resumed || unfinished::continues(&request, locked(&self.planned).as_deref(), receipt)
    }

    /// The positional arguments that are nodes of the cluster.
    fn named_members(&self) -> Vec<String> {
        let members = self
            .cluster
            .get()
            .into_iter()
            .flat_map(|(it, _)| &it.members);
        let names = members.map(|member| member.name.to_string());
        names
            .filter(|name| self.invocation.request.targets.contains(name))
            .collect()
    }

    /// The cluster file may have been replaced since the run that is resumed.
    fn ensure_same_cluster(&self, scope: &Scope) -> Result<(), Refusal> {
        let (Some(cluster), Some(receipt)) = (scope.cluster_record(), &self.invocation.resumed)
        else {
            return Ok(());
        };
        // Two clusters may have the same private addresses. A colleague's file may use another name.
        let recorded = receipt.cluster.as_ref().map(|it| it.name.clone());
        let renamed =
            recorded.filter(|name| *name != cluster.name && receipt.is_from(&machine::name()));
        let ((Owner::Other(other), _) | (_, Some(other))) = (owner(receipt, cluster), renamed)
        else {
            return Ok(());
        };
        let what = format!(
            "the interrupted command was about cluster {other}, and would now change another one, {}",
            cluster.name
        );
        let fix = format!(
            "run `etcdha {}` again yourself, with the cluster file of {other}",
            receipt.command()
        );
        Err(Refusal::new(RefusalId::OtherCluster, what, fix))
    }

    /// Fails if anyone other than root and this user could have written to the state directory.
    pub fn ensure_trusted_state(&self) -> Result<(), InsecurePermissions> {
        ensure_trusted(&self.state)?;
        let parts = ["locks", "receipts", "backups"];
        parts
            .into_iter()
            .try_for_each(|part| ensure_trusted(&self.state.join(part)))
    }

    /// Takes every lock of a scope, here and on the hosts, or none.
    ///
    /// # Errors
    /// Another run holds one of them.
    pub fn lock(&self, scope: &Scope, command: &str) -> Result<Vec<RunLock>, RunError> {
        self.ensure_trusted_state()?;
        let (paths, holder) = (scope.lock_files(self), holder(command));
        paths
            .iter()
            .map(|path| Ok(RunLock::take(path, &holder)?))
            .collect()
    }

    /// Fails if another run holds a lock of the scope, so that nobody reads a plan in vain. It
    /// keeps no lock, and takes none unless one was seen to be held.
    ///
    /// # Errors
    /// As [`Run::lock`].
    pub fn ensure_unlocked(&self, scope: &Scope) -> Result<(), RunError> {
        if scope.is_locked(self) {
            // This names the holder, and waits for a host to notice that the holder has died.
            drop(self.lock(scope, &self.invocation.request.command)?);
        }
        Ok(())
    }

    /// As [`Run::lock`], and checks that no other run has changed the cluster since this one began.
    ///
    /// # Errors
    /// As there, or [`RunError::Stale`].
    pub fn lock_unchanged(&self, scope: &Scope, command: &str) -> Result<Vec<RunLock>, RunError> {
        let locks = self.lock(scope, command)?;
        match locked(&self.baseline).newer(&self.hosts(), scope) {
            Some(receipt) => Err(RunError::Stale(receipt)),
            None => Ok(locks),
        }
    }

    /// Records how an unfinished run has ended, here and on the hosts.
    ///
    /// # Errors
    /// The run has gone on in the meantime, or no copy of its receipt can be written.
    pub fn close(&self, unfinished: &Unfinished, result: RunResult) -> Result<(), RunError> {
        let scope = Scope::of_receipt(&unfinished.receipt, None);
        let _locks = self.lock_unchanged(&scope, &self.invocation.request.command)?;
        // The command may apply another plan, which must not take this write for another run's.
        locked(&self.baseline).ignore(unfinished.receipt.file_name());
        self.record_unfinished(&unfinished.receipt);
        let closed = unfinished.close(result, &self.receipts(), &self.hosts());
        closed.map_err(|error: ReceiptError| ObserveError::from(error).into())
    }

    /// Call it when a command that changes something has succeeded, also with nothing to do. That
    /// ends the unfinished run which it has continued, and adds the command to the cluster's record.
    /// Further calls do nothing.
    pub fn succeeded(&self) {
        self.closing.call_once(|| {
            self.close_continued();
            self.record_success();
        });
    }

    fn close_continued(&self) {
        let continued = self.unfinished().filter(|it| self.continues(&it.receipt));
        if let Some(unfinished) = continued
            && let Err(error) = self.close(unfinished, RunResult::Continued)
        {
            tracing::warn!(
                "the earlier run could not be marked as finished: {error}. If {} still names it, \
                 run this command again",
                Query::Status
            );
        }
    }
}

impl From<FileError> for RunError {
    fn from(error: FileError) -> Self {
        Self::Observe(error.into())
    }
}

#[cfg(test)]
mod tests {
    use etcdha_engine::{load_receipt, store_receipt};
    use etcdha_steps::{Action, Dependent, Disarm, MemberRecord, SetService, Step, StepState};
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn a_command_can_apply_another_plan_after_it_has_closed_an_earlier_run() {
        let state = tempfile::tempdir().unwrap();
        let receipts = state.path().join("receipts");
        std::fs::create_dir(&receipts).unwrap();
        let store = |second| {
            let started = Timestamp::from_second(second).unwrap();
            let mut receipt = Receipt::new(Plan::default(), Vec::new(), "/".into(), started);
            let (name, address) = ("m1".parse().unwrap(), "10.0.0.11".parse().unwrap());
            receipt.cluster = Some(ClusterRecord {
                name: "prod".into(),
                members: vec![MemberRecord { name, address }],
            });
            let path = receipts.join(receipt.file_name());
            store_receipt(&receipt, &path).unwrap();
            Unfinished {
                receipt,
                path: path.into(),
                is_running: false,
            }
        };
        let earlier = store(1);
        let scope = Scope::of_receipt(&earlier.receipt, None);
        let run = Run::new(Invocation::default(), state.path().to_owned());

        run.close(&earlier, RunResult::Continued).unwrap();
        assert!(!load_receipt(&earlier.path).unwrap().can_resume());
        run.lock_unchanged(&scope, "member update").unwrap();

        store(2);
        let refused = run.lock_unchanged(&scope, "member update");
        std::assert_matches!(refused, Err(RunError::Stale(_)));
    }

    #[test]
    fn the_ending_stays_due_however_many_runs_are_killed() {
        let state = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(etcdha_examples::spec_with_endpoint(), Hosts::default());
        let scope = Scope::cluster(&cluster);
        let ending_of_killed_run = |actions: Vec<Action>| {
            let step = |action| Step::new(&cluster.members[0].name, action);
            let mut invocation = Invocation::default();
            invocation.request.command = "etcd disarm".into();
            let plan = Plan {
                command: invocation.request.command.clone(),
                steps: actions.into_iter().map(step).collect(),
                ..Plan::default()
            };
            let run = Run::new(invocation, state.path().to_owned());
            run.attach(&cluster);
            let ending = run.ending_of(&scope, &plan);
            let path = run.begin(&scope, plan, None).unwrap().receipt().to_owned();
            let mut receipt = load_receipt(&path).unwrap();
            receipt.steps[0].state = StepState::Started;
            store_receipt(&receipt, &path).unwrap();
            Vec::from_iter(ending.dependents)
        };
        let start = Action::SetService(SetService {
            unit: "kubelet".into(),
            runs: true,
            at_boot: false,
            release: None,
        });
        let kinds = vec!["NOSPACE".to_owned()];
        let first = vec![start.clone(), Action::Disarm(Disarm { kinds })];
        let due = [Dependent::KubeadmConfig];
        assert_eq!(ending_of_killed_run(first), due);
        // Nothing depends on the step of the later runs.
        for _ in 0..3 {
            assert_eq!(ending_of_killed_run(vec![start.clone()]), due);
        }
    }
}
