//! Detects whether another run changed the cluster between our observation and our lock.
//!
//! Timestamps are unreliable, because clocks can be set. Instead, the receipts that existed when
//! this run began are compared with those that exist once the lock is held.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use etcdha_host::{HostPath, Hosts};
use etcdha_plan::{Receipt, ReceiptError};
use etcdha_workflow::receipts::store::{Digests, fetch, on_hosts};

use super::state::receipts;
use super::{CliError, Scope};

/// A file's inode, length and modification time.
type Fingerprint = (u64, u64, i64, i64);

/// The receipts of one state directory at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cli) struct ReceiptSet {
    state: PathBuf,
    files: BTreeMap<PathBuf, Fingerprint>,
}

/// The local receipts at the start of this run, before it observed anything.
static BASELINE: Mutex<Option<ReceiptSet>> = Mutex::new(None);

/// The same for the receipts on ssh hosts, by directory.
static REMOTE_BASELINE: Mutex<Option<Vec<(HostPath, Digests)>>> = Mutex::new(None);

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records the existing receipts as the baseline. Called before a command observes anything. Later
/// calls have no effect, because a resumed command relies on what `resume` has read.
pub(in crate::cli) fn record_baseline(state: &Path) {
    locked(&BASELINE).get_or_insert_with(|| ReceiptSet::now(state));
}

/// Records the baseline for ssh hosts. Called once they are connected.
pub(in crate::cli) fn record_remote_baseline(hosts: &Hosts) {
    locked(&REMOTE_BASELINE).get_or_insert_with(|| on_hosts(hosts));
}

/// Resets the baseline between the plans of one command, so that the receipts of earlier plans
/// don't count as concurrent changes. The next plan is made from the current state.
pub(in crate::cli) fn reset_baseline(hosts: &Hosts, state: &Path) {
    *locked(&BASELINE) = Some(ReceiptSet::now(state));
    *locked(&REMOTE_BASELINE) = Some(on_hosts(hosts));
}

/// Fetches the receipts of other machines and adds them to the baseline.
///
/// # Errors
/// The state directory can't be read or written.
pub(in crate::cli) fn fetch_remote_receipts(
    hosts: &Hosts,
    state: &Path,
) -> Result<(), ReceiptError> {
    let written = fetch(hosts, &receipts(state))?;
    if let Some(baseline) = &mut *locked(&BASELINE) {
        let now = ReceiptSet::now(state).files;
        let fetched = now.into_iter().filter(|(path, _)| written.contains(path));
        baseline.files.extend(fetched);
    }
    Ok(())
}

/// Fails if a plan for the same cluster was started or continued since the baseline. The lock must
/// be held.
///
/// # Errors
/// Exit 3.
pub(in crate::cli) fn ensure_no_concurrent_change(
    hosts: &Hosts,
    state: &Path,
    scope: &Scope,
) -> Result<(), CliError> {
    let newer = locked(&BASELINE)
        .as_ref()
        .and_then(|baseline| baseline.newer(state, scope));
    match newer.or_else(|| newer_remote(hosts, scope)) {
        None => Ok(()),
        Some(path) => Err(stale_plan_error(&path)),
    }
}

/// Finds a receipt for the scope's cluster on an ssh host that is new or changed since the
/// baseline.
fn newer_remote(hosts: &Hosts, scope: &Scope) -> Option<PathBuf> {
    let first = locked(&REMOTE_BASELINE);
    let first = first.as_ref().filter(|first| !first.is_empty())?;
    let now = on_hosts(hosts).into_iter();
    let modified = now.flat_map(|(directory, found)| {
        let before = first.iter().find(|(known, _)| *known == directory);
        let is_new = |(name, digest): &(String, String)| {
            before.is_some_and(|(_, before)| before.get(name) != Some(digest))
        };
        let names = found.into_iter().filter(is_new).map(|(name, _)| name);
        names.map(|name| directory.join(name)).collect::<Vec<_>>()
    });
    let is_ours = |path: &HostPath| Receipt::load(path).map_or(true, |it| scope.is_about(&it));
    Some(modified.into_iter().find(is_ours)?.shown())
}

/// Returns the refusal for a stale plan.
pub(in crate::cli) fn stale_plan_error(receipt: &Path) -> CliError {
    let what = "another run has changed this cluster since the plan was made";
    CliError::refused("changed-meanwhile", what)
        .detail(format!("its receipt: {}", receipt.display()))
        .fix("run it again to get a new plan")
}

impl ReceiptSet {
    fn now(state: &Path) -> Self {
        let directory = receipts(state);
        let entries = std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten();
        let files = entries.filter_map(|entry| {
            let path = entry.path();
            let is_receipt = path.extension().is_some_and(|it| it == "json")
                && !entry.file_name().to_string_lossy().starts_with('.');
            let found = entry.metadata().ok().filter(|_| is_receipt)?;
            let fingerprint = (found.ino(), found.len(), found.mtime(), found.mtime_nsec());
            Some((path, fingerprint))
        });
        Self {
            files: files.collect(),
            state: std::path::absolute(state).unwrap_or_else(|_| state.to_owned()),
        }
    }

    /// Finds the latest receipt for the scope's cluster that is new or has changed.
    fn newer(&self, state: &Path, scope: &Scope) -> Option<PathBuf> {
        let now = Self::now(state);
        if now.state != self.state {
            return None;
        }
        let modified = now.files.into_iter().rev();
        let mut modified =
            modified.filter(|(path, fingerprint)| self.files.get(path) != Some(fingerprint));
        // An unreadable receipt may be for any cluster.
        let is_ours = |path: &Path| Receipt::load(path).map_or(true, |it| scope.is_about(&it));
        modified
            .find(|(path, _)| is_ours(path))
            .map(|(path, _)| path)
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, Topology};
    use etcdha_plan::Plan;
    use jiff::Timestamp;

    use super::*;

    fn scope(address: &str) -> Scope {
        let mut spec = ClusterSpec::new("prod", Topology::Stacked, EtcdSpec::default());
        let (name, address) = ("m1".parse().unwrap(), address.parse().unwrap());
        spec.members
            .push(MemberSpec::new(name, address, Topology::Stacked));
        Scope::cluster(&spec.into())
    }

    #[test]
    fn a_concurrent_change_of_the_same_cluster_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let (ours, other) = (scope("10.0.0.1"), scope("10.9.0.1"));
        std::fs::create_dir(receipts(dir.path())).unwrap();
        let store = |second, scope: &Scope, result: Option<&str>| {
            let plan = Plan {
                command: "member add".into(),
                hosts_at_once: false,
                headline: String::new(),
                steps: vec![],
                checked: vec![],
                notes: vec![],
            };
            let now = Timestamp::from_second(second).unwrap();
            let mut receipt = Receipt::new(plan, vec![], "/".into(), now);
            scope.record_in(&mut receipt);
            receipt.result = result.map(str::to_owned);
            let path = receipts(dir.path()).join(receipt.file_name());
            receipt.store(&path).unwrap();
            path
        };
        let running = store(1, &ours, None);
        let baseline = ReceiptSet::now(dir.path());
        assert_eq!(baseline.newer(dir.path(), &ours), None);
        store(2, &other, None);
        assert_eq!(baseline.newer(dir.path(), &ours), None, "another cluster's");
        store(1, &ours, Some("done"));
        assert_eq!(baseline.newer(dir.path(), &ours), Some(running));
        let begun = store(3, &ours, None);
        assert_eq!(baseline.newer(dir.path(), &ours), Some(begun));
        // An unreadable receipt may be for any cluster.
        let damaged = receipts(dir.path()).join("9999-x.json");
        etcdha_host::files::write_atomic(&damaged, b"{", 0o600).unwrap();
        assert_eq!(baseline.newer(dir.path(), &other), Some(damaged));
    }
}
