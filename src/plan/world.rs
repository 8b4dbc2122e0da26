//! The outside world as steps see it: nodes, etcd, the CA.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::cluster::ClusterAccess;
use crate::node::{LocalNode, receipts_on};
use crate::pki::CertificateAuthority;
use crate::s3::S3Access;
use crate::sys::files::FileError;
use crate::sys::{at_once, far, look};

use super::engine::{Performer, Progress};
use super::far_work;
use super::step::{Outcome, Step, StepError};
use super::steps::restore_data_dir;
use super::steps::{Action, RestoreDataDir};

/// Everything that applying a plan needs.
#[derive(Debug, Default)]
pub struct World {
    /// The nodes that steps name.
    pub nodes: Vec<LocalNode>,
    /// How to reach etcd.
    pub access: Option<ClusterAccess>,
    /// How to reach the store of snapshots.
    pub store: Option<S3Access>,
    /// The CA that signs, once loaded or made.
    pub authority: Option<CertificateAuthority>,
    /// Where replaced files are kept, on the node they came from, outside any manifest directory.
    pub backup_dir: PathBuf,
    /// The plain file of the snapshot that is restored, where it is another than the one of its name.
    pub snapshot: Option<Arc<File>>,
    /// True after a restore of this run has failed.
    pub restore_left_nothing: bool,
    /// Since when the learner that started last has surely been connected to its peers.
    pub connected_since: Option<tokio::time::Instant>,
    /// The root directories of the nodes as the first step found them.
    pub roots: Mutex<BTreeMap<PathBuf, Directory>>,
}

/// A directory, whatever it is called: its device and its number there.
type Directory = (u64, u64);

impl World {
    pub(super) fn node(&self, name: &str) -> Result<&LocalNode, StepError> {
        let found = self.nodes.iter().find(|node| node.name.as_str() == name);
        let node = found
            .ok_or_else(|| StepError::Missing(format!("node {name} is not known to this run")))?;
        self.demand_same_root(node)?;
        Ok(node)
    }

    /// Where a mount has ended, what lies below it is not the node's: nothing there was taken back, and nothing is
    /// missing.
    fn demand_same_root(&self, node: &LocalNode) -> Result<(), StepError> {
        let now = look::at(&node.root).ok().flatten();
        let now = now.map(|found| (found.device, found.inode));
        let mut roots = self.roots.lock().unwrap_or_else(PoisonError::into_inner);
        let first = match now {
            Some(now) => Some(*roots.entry(node.root.clone()).or_insert(now)),
            None => roots.get(&node.root).copied(),
        };
        match now == first {
            true => Ok(()),
            false => Err(StepError::Moved {
                what: format!("the root directory of {}", node.name),
                expected: "the one that this run began with".into(),
                found: "another: its mount or connection has ended".into(),
            }),
        }
    }

    pub(super) fn access(&self) -> Result<&ClusterAccess, StepError> {
        let missing = || StepError::Missing("this run has no access to etcd".into());
        self.access.as_ref().ok_or_else(missing)
    }

    pub(super) fn store(&self) -> Result<&S3Access, StepError> {
        let missing = || StepError::Missing("this run has no access to a store".into());
        self.store.as_ref().ok_or_else(missing)
    }
}

impl World {
    /// True where this very restore has been done before and no etcd has used the directory since.
    ///
    /// # Errors
    /// Files that can't be read.
    pub fn is_restored(&self, on: &str, order: &RestoreDataDir) -> Result<bool, StepError> {
        match self.far_end(on)? {
            Some(host) => self.is_restored_far(&host, on, order),
            None => restore_data_dir::is_restored(self, on, order),
        }
    }

    /// True where all that is in the log's own directory is what a killed restore has put there on its
    /// way to `data_dir`: the next one takes that back before it begins. Paths are local ones.
    ///
    /// # Errors
    /// Files that can't be read.
    pub fn is_unfinished_log(data_dir: &Path, wal_dir: &Path) -> Result<bool, FileError> {
        far_work::is_unfinished_log_far(data_dir, wal_dir)
            .unwrap_or_else(|| restore_data_dir::is_unfinished_log(data_dir, wal_dir))
    }

    /// Removes what killed runs have left on their way to the directory.
    ///
    /// # Errors
    /// Files that can't be removed.
    pub fn tidy_restore(&self, on: &str, order: &RestoreDataDir) -> Result<(), StepError> {
        match self.far_end(on)? {
            Some(host) => self.tidy_far(&host, on, order),
            None => restore_data_dir::tidy(self, on, order),
        }
    }
}

impl Performer for World {
    fn receipts_of_hosts(&self) -> Vec<PathBuf> {
        let roots = self.nodes.iter().map(|node| &node.root);
        let far: BTreeSet<_> = roots.filter(|root| far::host_of(root).is_some()).collect();
        far.into_iter().map(|root| receipts_on(root)).collect()
    }

    async fn perform(
        &mut self,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        if let Some(host) = self.far_end_of(step)? {
            let done = self.perform_far(host, step, progress).await;
            self.restore_left_nothing = done.is_err();
            return done;
        }
        step.action.run(self, &step.on, progress).await
    }

    async fn perform_all(&mut self, steps: &[Step]) -> Vec<Result<Outcome, StepError>> {
        // Calls to a host block their thread.
        let (runtime, all) = (tokio::runtime::Handle::current(), &*self);
        at_once(steps, |step| {
            let mut own = Self {
                nodes: vec![all.node(&step.on)?.clone()],
                backup_dir: all.backup_dir.clone(),
                ..Self::default()
            };
            runtime.block_on(Box::pin(own.perform(step, &drop)))
        })
    }

    async fn undo(&mut self, step: &Step, outcome: &Outcome) -> Result<(), StepError> {
        if let Some(host) = self.far_end_of(step)?
            && !(self.restore_left_nothing && matches!(step.action, Action::RestoreDataDir(_)))
        {
            return self.undo_far(&host, step, outcome);
        }
        step.action.back(self, &step.on, outcome).await
    }
}
