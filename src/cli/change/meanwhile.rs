//! Has somebody else changed the cluster between our look at it and our lock?
//!
//! Clocks don't tell: they are set. The receipts that were there when this run began are compared with
//! those that are there once the lock is held.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::state::receipts;
use super::{CliError, Scope};
use crate::ops::receipts::{fetch, on_hosts};
use crate::plan::{Receipt, ReceiptError};

/// What a file was like: its inode, its length and when it was written.
type Print = (u64, u64, i64, i64);

/// The receipts of one state directory at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cli) struct Seen {
    state: PathBuf,
    files: BTreeMap<PathBuf, Print>,
}

/// The receipts as this run found them, before it looked at anything.
static FIRST: Mutex<Option<Seen>> = Mutex::new(None);

/// Those on hosts that are reached by ssh, by their directories.
static FIRST_THERE: Mutex<Option<BTreeMap<PathBuf, BTreeMap<String, String>>>> = Mutex::new(None);

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Remembers which receipts there are. Called before a command looks at the world; later calls change
/// nothing, since a command that is resumed relies on what `resume` has read.
pub(in crate::cli) fn look_begins(state: &Path) {
    locked(&FIRST).get_or_insert_with(|| Seen::now(state));
}

/// The same for hosts that are reached by ssh. Called once they are.
pub(in crate::cli) fn look_begins_there() {
    locked(&FIRST_THERE).get_or_insert_with(on_hosts);
}

/// For a command of several plans: what its earlier ones have written is known to the next one, which is made of what is there now.
pub(in crate::cli) fn look_again(state: &Path) {
    *locked(&FIRST) = Some(Seen::now(state));
    *locked(&FIRST_THERE) = Some(on_hosts());
}

/// Brings the receipts of other machines here, which this run knows from now on.
///
/// # Errors
/// The state directory can't be read or written.
pub(in crate::cli) fn learn(state: &Path) -> Result<(), ReceiptError> {
    let written = fetch(&receipts(state))?;
    if let Some(seen) = &mut *locked(&FIRST) {
        let now = Seen::now(state).files;
        let learnt = now.into_iter().filter(|(path, _)| written.contains(path));
        seen.files.extend(learnt);
    }
    Ok(())
}

/// Fails where a plan of the same cluster was begun or went on since then. The lock must be held.
///
/// # Errors
/// Exit 3.
pub(in crate::cli) fn demand_none(state: &Path, scope: &Scope) -> Result<(), CliError> {
    let newer = locked(&FIRST)
        .as_ref()
        .and_then(|seen| seen.newer(state, scope));
    match newer.or_else(|| newer_there(scope)) {
        None => Ok(()),
        Some(path) => Err(changed(&path)),
    }
}

/// A receipt of the scope's cluster that somebody on another machine has written or changed since this run began to look.
fn newer_there(scope: &Scope) -> Option<PathBuf> {
    let first = locked(&FIRST_THERE);
    let first = first.as_ref().filter(|first| !first.is_empty())?;
    let now = on_hosts().into_iter();
    let changed = now.flat_map(|(place, found)| {
        let before = first.get(&place);
        let is_new = |(name, digest): &(String, String)| {
            before.is_some_and(|before| before.get(name) != Some(digest))
        };
        let names = found.into_iter().filter(is_new).map(|(name, _)| name);
        names.map(|name| place.join(name)).collect::<Vec<_>>()
    });
    let is_ours = |path: &PathBuf| Receipt::load(path).map_or(true, |it| scope.is_about(&it));
    changed.into_iter().find(is_ours)
}

/// The refusal of a plan whose facts are old.
pub(in crate::cli) fn changed(receipt: &Path) -> CliError {
    let what = "another run has changed this cluster since the plan was made";
    CliError::refused("changed-meanwhile", what)
        .detail(format!("its receipt: {}", receipt.display()))
        .fix("run it again to get a new plan")
}

impl Seen {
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
            let print = (found.ino(), found.len(), found.mtime(), found.mtime_nsec());
            Some((path, print))
        });
        Self {
            files: files.collect(),
            state: std::path::absolute(state).unwrap_or_else(|_| state.to_owned()),
        }
    }

    /// The latest receipt of the scope's cluster that is new or has changed.
    fn newer(&self, state: &Path, scope: &Scope) -> Option<PathBuf> {
        let now = Self::now(state);
        if now.state != self.state {
            return None;
        }
        let changed = now.files.into_iter().rev();
        let mut changed = changed.filter(|(path, print)| self.files.get(path) != Some(print));
        // What can't be read may be about anything.
        let is_ours = |path: &Path| Receipt::load(path).map_or(true, |it| scope.is_about(&it));
        changed
            .find(|(path, _)| is_ours(path))
            .map(|(path, _)| path)
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::model::{ClusterSpec, EtcdSpec, MemberSpec, Topology};
    use crate::plan::Plan;

    fn scope(address: &str) -> Scope {
        let mut spec = ClusterSpec::new("prod", Topology::Stacked, EtcdSpec::default());
        let (name, address) = ("m1".parse().unwrap(), address.parse().unwrap());
        spec.members
            .push(MemberSpec::new(name, address, Topology::Stacked));
        Scope::cluster(&spec)
    }

    #[test]
    fn a_plan_of_the_same_cluster_that_went_on_meanwhile_is_found() {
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
            scope.note_in(&mut receipt);
            receipt.result = result.map(str::to_owned);
            let path = receipts(dir.path()).join(receipt.file_name());
            receipt.store(&path).unwrap();
            path
        };
        let running = store(1, &ours, None);
        let seen = Seen::now(dir.path());
        assert_eq!(seen.newer(dir.path(), &ours), None);
        store(2, &other, None);
        assert_eq!(seen.newer(dir.path(), &ours), None, "another cluster's");
        store(1, &ours, Some("done"));
        assert_eq!(seen.newer(dir.path(), &ours), Some(running));
        let begun = store(3, &ours, None);
        assert_eq!(seen.newer(dir.path(), &ours), Some(begun));
        // One that can't be read may be anybody's.
        let damaged = receipts(dir.path()).join("9999-x.json");
        crate::sys::files::write_atomic(&damaged, b"{", 0o600).unwrap();
        assert_eq!(seen.newer(dir.path(), &other), Some(damaged));
    }
}
