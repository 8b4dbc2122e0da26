//! The context in which steps run: nodes, etcd, the CA.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_clients::s3::S3Access;
use etcdha_formats::packages::Contents;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{Host, HostPath, Hosts, stat};
use etcdha_model::NodeName;
use etcdha_pki::CertificateAuthority;
use etcdha_steps::{Action, Outcome, Receipt, RestoreDataDir, Step};

use super::agent_steps::{AgentCall, repeat_if_lost};
use super::engine::{Events, Executor, Progress};
use super::operations::{etcd_failure, restore_data_dir};
use super::remote_steps;
use super::schedule::Reporter;
use super::verify_rollback::{self, NotServing};
use crate::error::StepError;
use crate::operations;

/// Everything that applying a plan needs.
#[derive(Debug, Default)]
pub struct Context {
    /// The nodes that steps name.
    pub nodes: Vec<Node>,
    /// The ssh connections, through which servers are dialled.
    pub hosts: Hosts,
    /// How to reach etcd.
    pub access: Option<ClusterAccess>,
    /// How to reach the snapshot store.
    pub store: Option<S3Access>,
    /// The CA that signs, once loaded or made.
    pub authority: Option<CertificateAuthority>,
    /// The directory for backups of replaced files, on their own node and outside any manifest
    /// directory.
    pub backup_dir: PathBuf,
    /// The decoded snapshot to restore, if that is not the file named in the step.
    pub snapshot: Option<Arc<File>>,
    /// The keys and objects that `restore --only` writes.
    pub undeletion: Option<Arc<crate::Undeletion>>,
    /// The files and images that steps install from packages.
    pub packages: Arc<Contents>,
    /// True after a restore of this run has failed, and has cleaned up after itself.
    pub restore_failed: bool,
    /// Since when the most recently started learner is known to be connected to its peers.
    pub connected_since: Option<tokio::time::Instant>,
    /// When this run has started that learner.
    pub learner_started: Option<std::time::SystemTime>,
    /// The identity of each node's root directory when a step first used it.
    pub roots: Arc<Mutex<BTreeMap<Host, Directory>>>,
    /// The directories to which a rollback has moved data that clients may have written to.
    pub writes_set_aside: Mutex<Vec<(NodeName, PathBuf)>>,
}

/// Identifies a directory by device and inode number.
type Directory = (u64, u64);

impl Context {
    pub(super) fn node(&self, name: &str) -> Result<&Node, StepError> {
        let found = self.nodes.iter().find(|node| node.name.as_str() == name);
        let node = found
            .ok_or_else(|| StepError::Message(format!("node {name} is not known to this run")))?;
        self.ensure_same_root(node)?;
        Ok(node)
    }

    /// As [`Context::path_on`], given the node's name.
    pub(super) fn path(&self, on: &str, path: &Path) -> Result<HostPath, StepError> {
        Ok(self.path_on(self.node(on)?, path))
    }

    /// A file that a step names. A step on this machine may name one of another host, as in
    /// `m1:/etc/hosts`.
    pub(super) fn path_on(&self, node: &Node, path: &Path) -> HostPath {
        let remote = node.host.is_local().then(|| self.hosts.resolve(path));
        let remote = remote.filter(|path| path.remote().is_some());
        remote.unwrap_or_else(|| node.path(path))
    }

    /// Fails if the node's root was unmounted. The files below the mount point are not the node's,
    /// so nothing there shows that a step was undone or that a file is missing.
    fn ensure_same_root(&self, node: &Node) -> Result<(), StepError> {
        if node.host.remote().is_some() {
            return Ok(());
        }
        let now = stat::at(node.host.root()).ok().flatten();
        let now = now.map(|found| (found.device, found.inode));
        let mut roots = self.roots.lock().unwrap_or_else(PoisonError::into_inner);
        let first = match now {
            Some(now) => Some(*roots.entry(node.host.clone()).or_insert(now)),
            None => roots.get(&node.host).copied(),
        };
        if now == first {
            Ok(())
        } else {
            Err(StepError::PreconditionFailed {
                what: format!("the root directory of {}", node.name),
                expected: "the one that this run began with".into(),
                found: "another: its mount has ended".into(),
            })
        }
    }

    /// A run that has lost its lock has lost its plan: it neither goes on nor rolls back.
    fn ensure_locked(&self) -> Result<(), StepError> {
        let mut hosts = self.hosts.connected().into_iter();
        match hosts.find(|host| host.has_lost_lock()) {
            Some(host) => Err(StepError::PreconditionFailed {
                what: format!("the lock on {}", host.name()),
                expected: "this run's".into(),
                found: "that another run took it while the connection was lost".into(),
            }),
            None => Ok(()),
        }
    }

    pub(super) fn access(&self) -> Result<&ClusterAccess, StepError> {
        let missing = || StepError::Message("this run has no access to etcd".into());
        self.access.as_ref().ok_or_else(missing)
    }

    /// The timeout of a request: the step's `usual` one, or `--timeout` if that is longer.
    pub(super) fn request_timeout(&self, usual: Duration) -> Duration {
        usual.max(self.hosts.request_timeout())
    }

    pub(super) fn store(&self) -> Result<&S3Access, StepError> {
        let missing = || StepError::Message("this run has no access to a store".into());
        self.store.as_ref().ok_or_else(missing)
    }
}

impl Context {
    /// True if this same restore has already been done and no etcd has used the directory since.
    ///
    /// # Errors
    /// A file can't be read.
    pub fn is_restored(&self, on: &str, params: &RestoreDataDir) -> Result<bool, StepError> {
        match self.agent_for_node(on)? {
            Some(host) => self.is_restored_remote(&host, on, params),
            None => restore_data_dir::is_restored(self, on, params),
        }
    }

    /// True if the separate WAL directory holds only what a killed restore to `data_dir` put there.
    /// The next restore removes that before it starts.
    ///
    /// # Errors
    /// A file can't be read.
    pub fn is_unfinished_log(data_dir: &HostPath, wal_dir: &HostPath) -> Result<bool, FileError> {
        remote_steps::is_unfinished_log_remote(data_dir, wal_dir).unwrap_or_else(|| {
            restore_data_dir::is_unfinished_log(data_dir.local()?, wal_dir.local()?)
        })
    }

    /// Removes the leftovers of killed restores to this directory.
    ///
    /// # Errors
    /// A file can't be removed.
    pub fn clean_up_restore(&self, on: &str, params: &RestoreDataDir) -> Result<(), StepError> {
        match self.agent_for_node(on)? {
            Some(host) => self.clean_up_remote(&host, on, params),
            None => restore_data_dir::clean_up(self, on, params),
        }
    }
}

impl Executor for Context {
    async fn execute(
        &mut self,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        self.ensure_locked()?;
        if let Some(host) = self.agent_for_step(step)? {
            let done = self.execute_remote(host, step, progress).await;
            self.restore_failed = done.is_err();
            return done;
        }
        if let Some(call) = AgentCall::of_step(step, self) {
            return repeat_if_lost(async || call.run(progress)).await;
        }
        operations::run(&step.action, self, step.on.name(), progress).await
    }

    async fn spawn(&mut self, step: &Step, reporter: Reporter) {
        let mut own = Self {
            nodes: self.nodes.clone(),
            hosts: self.hosts.clone(),
            access: self.access.clone(),
            store: self.store.clone(),
            backup_dir: self.backup_dir.clone(),
            snapshot: self.snapshot.clone(),
            undeletion: self.undeletion.clone(),
            packages: Arc::clone(&self.packages),
            roots: Arc::clone(&self.roots),
            ..Self::default()
        };
        let (runtime, step) = (tokio::runtime::Handle::current(), step.clone());
        let work = async move || {
            let progress = |progress| reporter.progress(progress);
            let result = tokio::select! {
                biased;
                () = reporter.cancelled() => return,
                result = own.execute(&step, &progress) => result,
            };
            reporter.finish(result);
        };
        // Calls to a host block their thread.
        tokio::task::spawn_blocking(move || runtime.block_on(Box::pin(work())));
    }

    async fn undo(&mut self, step: &Step, outcome: &Outcome) -> Result<(), StepError> {
        self.ensure_locked()?;
        if let Some(host) = self.agent_for_step(step)?
            && !(self.restore_failed && matches!(step.action, Action::RestoreDataDir(_)))
        {
            return self.undo_remote(&host, step, outcome);
        }
        operations::undo(&step.action, self, step.on.name(), outcome).await
    }

    fn writes_set_aside(&self) -> Vec<(NodeName, PathBuf)> {
        let directories = self.writes_set_aside.lock();
        directories.unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn verify_rollback(
        &mut self,
        receipt: &Receipt,
        undone: &[usize],
        events: &dyn Events,
    ) -> Vec<NotServing> {
        let mut down = verify_rollback::wait(self.access.as_ref(), receipt, undone, events).await;
        for member in &mut down {
            if let Some(reason) = self.node(&member.node).ok().and_then(etcd_failure) {
                member.why = format!("{}; etcd logged: {reason}", member.why);
            }
        }
        down
    }
}
