//! Finds receipts of earlier runs, for `resume` and `undo`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_engine::{ReceiptError, load_receipt, load_trusted_receipt, store_receipt};
use etcdha_host::node::receipts_on;
use etcdha_host::records::digests;
use etcdha_host::remote::RemoteHost;
use etcdha_host::{Host, HostPath, Hosts, files, machine, parallel_map, trust};
use etcdha_model::ClusterSpec;
use etcdha_steps::{Plan, Receipt, RunResult, StepRecord, Target};

/// How many of a host's newest receipts are usually fetched. Nobody undoes older ones.
pub const MAX_FETCHED: usize = 30;

/// A receipt and where it was found.
#[derive(Clone, Debug, PartialEq)]
pub struct FoundReceipt {
    /// The file.
    pub path: PathBuf,
    /// Its contents.
    pub receipt: Receipt,
}

/// What a directory of receipts holds.
#[derive(Debug, Default)]
pub struct Listing {
    /// Those that can be read, oldest first.
    pub receipts: Vec<FoundReceipt>,
    /// The errors for the others. A receipt that was truncated long ago must not block the rest.
    pub damaged: Vec<ReceiptError>,
}

/// Reads every receipt in a directory. A missing directory counts as empty.
///
/// # Errors
/// The directory can't be read, or another user could have written to it or to a receipt.
pub fn read_all(directory: &Path) -> Result<Listing, ReceiptError> {
    trust::ensure_trusted(directory)?;
    let names = files::list(directory)?;
    let names = names
        .iter()
        .filter(|name| name.ends_with(".json") && !name.starts_with('.'));
    let mut listing = Listing::default();
    for name in names {
        let path = directory.join(name);
        match load_trusted_receipt(&path) {
            Ok(receipt) => listing.receipts.push(FoundReceipt { path, receipt }),
            Err(error @ ReceiptError::InsecurePermissions(_)) => return Err(error),
            Err(error) => listing.damaged.push(error),
        }
    }
    Ok(listing)
}

/// Returns the readable receipts in a directory, and logs the others.
///
/// # Errors
/// As [`read_all`].
pub fn list(directory: &Path) -> Result<Vec<FoundReceipt>, ReceiptError> {
    let listing = read_all(directory)?;
    for error in &listing.damaged {
        tracing::warn!("skipped: {error}");
    }
    Ok(listing.receipts)
}

/// The receipts of a directory by name, each with the SHA-256 of its text.
pub type Digests = BTreeMap<String, String>;

/// Lists the receipts on the hosts that are reached by ssh. Hosts where that fails are skipped.
pub fn on_hosts(hosts: &Hosts) -> Vec<(HostPath, Digests)> {
    let connected = hosts.connected().into_iter();
    let remote_dirs = connected.map(|host| receipts_on(&Host::Ssh(host)));
    let mut found = Vec::new();
    for (digests, remote_dir) in
        parallel_map(remote_dirs, |remote_dir| (digests(&remote_dir), remote_dir))
    {
        match digests {
            Ok(digests) => found.push((remote_dir, digests)),
            Err(error) => tracing::warn!("{error}: {}", error.source),
        }
    }
    found
}

/// Returns the names of the receipts in `directory` and on the connected hosts. A directory that
/// can't be listed is skipped here, as it is by those who read receipts.
pub(crate) fn names(hosts: &Hosts, directory: &Path) -> Vec<String> {
    let connected = hosts.connected().into_iter();
    let remote = connected.map(|host| receipts_on(&Host::Ssh(host)));
    let listed = parallel_map(remote.chain([directory.into()]), files::list);
    listed.into_iter().flatten().flatten().collect()
}

/// Fetches the receipts of runs from other machines into `directory`, from the copies that the
/// hosts keep: the `newest` ones of each host. Returns the files that were written.
///
/// # Errors
/// The directory can't be read or written.
pub fn fetch(
    remote: Vec<(HostPath, Digests)>,
    directory: &Path,
    newest: usize,
) -> Result<Vec<PathBuf>, ReceiptError> {
    if remote.is_empty() {
        return Ok(Vec::new());
    }
    let mut known = digests(directory)?;
    let mut written = Vec::new();
    for (remote_dir, found) in remote {
        for (name, digest) in found.into_iter().rev().take(newest) {
            if known.get(&name) == Some(&digest) {
                continue;
            }
            let (path, remote) = (directory.join(&name), remote_dir.join(&name));
            let receipt = match load_receipt(&remote) {
                Ok(receipt) => receipt,
                Err(error) => {
                    tracing::warn!("skipped: {error}");
                    continue;
                }
            };
            let own = if known.contains_key(&name) {
                load_receipt(&path).ok()
            } else {
                None
            };
            let Some(receipt) = merge_untrusted(own, receipt, &machine::name()) else {
                continue;
            };
            files::ensure_dir(directory, 0o700)?;
            store_receipt(&receipt, &path)?;
            known.insert(name, digest);
            written.push(path);
        }
    }
    Ok(written)
}

/// Returns the receipt to store, given a host's copy. Root on that host could have forged it and
/// must gain nothing on this machine. So for runs from this machine our own record prevails, and
/// receipts of others never count as from here, and may not concern only this machine's files.
fn merge_untrusted(own: Option<Receipt>, theirs: Receipt, here: &str) -> Option<Receipt> {
    match own {
        // Only the result is news: they may have missed the last steps.
        Some(own)
            if own.can_resume()
                && matches!(
                    theirs.result,
                    Some(RunResult::Abandoned | RunResult::Continued)
                ) =>
        {
            Some(Receipt {
                result: theirs.result,
                revision: own.revision.max(theirs.revision),
                ..own
            })
        }
        Some(own) if own.revision >= theirs.revision => None,
        Some(own) if own.is_from(here) && own.plan != theirs.plan => None,
        Some(mut own) if own.is_from(here) => {
            // Someone else has undone it.
            for (own, theirs) in own.steps.iter_mut().zip(theirs.steps) {
                let outcome = std::mem::take(&mut own.outcome);
                *own = StepRecord { outcome, ..theirs };
            }
            (own.result, own.revision) = (theirs.result, theirs.revision);
            Some(own)
        }
        _ => {
            let mut theirs = Some(theirs).filter(|theirs| concerns_hosts(&theirs.plan))?;
            if theirs.is_from(here) {
                // Such as a colleague's on a shared jump host, with another state directory.
                theirs.machine = Some(format!("{here}, by another operator"));
            }
            Some(theirs)
        }
    }
}

/// True if a plan changes more than the operator's own files.
pub fn concerns_hosts(plan: &Plan) -> bool {
    plan.targets().iter().any(|on| *on != Target::Operator)
}

/// The directories on hosts that get a copy of a plan's receipt, for other operators. Those reach the
/// masters and the members too, so workers get one only if no other host does.
pub fn copies(hosts: &Hosts, spec: Option<&ClusterSpec>, plan: &Plan) -> Vec<HostPath> {
    let is_worker = |host: &Arc<RemoteHost>| {
        let mut entries = spec
            .iter()
            .flat_map(|it| it.members.iter().chain(&it.absent));
        entries.any(|entry| entry.is_worker() && entry.name.as_str() == host.name())
    };
    let connected = hosts
        .connected()
        .into_iter()
        .filter(|_| concerns_hosts(plan));
    let (workers, others): (Vec<_>, Vec<_>) = connected.partition(is_worker);
    let keepers = if others.is_empty() { workers } else { others };
    Vec::from_iter(keepers.into_iter().map(|it| receipts_on(&Host::Ssh(it))))
}

/// Removes the temporary files of runs that were killed while writing their receipt.
pub fn remove_temp_files(directory: &Path) {
    files::sweep(directory);
}

#[cfg(test)]
mod tests {
    use etcdha_steps::{Action, Outcome, Plan, Step, StepState, VerifyMembers};
    use jiff::Timestamp;

    use super::*;

    fn receipt(second: i64, result: Option<&str>) -> Receipt {
        let plan = Plan {
            command: "member add".into(),
            headline: String::new(),
            steps: vec![],
            checked: vec![],
            notes: vec![],
            ..Plan::default()
        };
        let now = Timestamp::from_second(second).unwrap();
        let mut receipt = Receipt::new(plan, vec![], "/".into(), now);
        receipt.result = result.map(|text| serde_json::from_value(text.into()).unwrap());
        receipt
    }

    #[test]
    fn receipts_are_found_in_the_order_of_time() {
        let dir = tempfile::tempdir().unwrap();
        assert!(list(&dir.path().join("none")).unwrap().is_empty());
        for (second, result) in [(20, None), (10, Some("done"))] {
            let receipt = receipt(second, result);
            store_receipt(&receipt, dir.path().join(receipt.file_name())).unwrap();
        }
        let found = list(dir.path()).unwrap();
        let times: Vec<_> = found
            .iter()
            .map(|f| f.receipt.started_at.as_second())
            .collect();
        assert_eq!(times, [10, 20]);
        assert!(found.last().unwrap().receipt.is_unfinished());
    }

    #[test]
    fn a_hosts_receipt_cannot_impersonate_this_machine() {
        let of = |machine: Option<&str>, on: &str, revision| {
            let mut receipt = receipt(10, Some("done"));
            let step = Step::new(on, Action::VerifyMembers(VerifyMembers::of(1)));
            receipt.plan.steps.push(step);
            receipt.steps.push(StepRecord::default());
            receipt.machine = machine.map(str::to_owned);
            receipt.revision = revision;
            receipt
        };
        let taken = |own, theirs| merge_untrusted(own, theirs, "desk").is_some();
        assert!(taken(None, of(Some("laptop"), "m1", 1)));
        // Forged: it names no machine, or this one, or only the reader's own files.
        for machine in [None, Some("desk")] {
            let stored = merge_untrusted(None, of(machine, "m1", 1), "desk").unwrap();
            assert!(!stored.is_from("desk"));
        }
        assert!(!taken(None, of(Some("laptop"), "here", 1)));
        // Our own outcomes are kept, but the undo is adopted.
        let own = of(Some("desk"), "m1", 1);
        let mut theirs = of(Some("desk"), "m1", 2);
        theirs.steps[0].outcome = Outcome::Unchanged;
        theirs.steps[0].state = StepState::Undone;
        let merged = merge_untrusted(Some(own.clone()), theirs.clone(), "desk").unwrap();
        assert_eq!(merged.steps[0].state, StepState::Undone);
        assert_eq!(merged.steps[0].outcome, own.steps[0].outcome);
        theirs.plan.steps.clear();
        assert!(!taken(Some(own.clone()), theirs));
        assert!(!taken(Some(own.clone()), own));
    }

    #[test]
    fn a_damaged_receipt_is_reported_and_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let valid = receipt(10, None);
        store_receipt(&valid, dir.path().join(valid.file_name())).unwrap();
        files::write_atomic(dir.path().join("x.json"), b"{}", 0o600).unwrap();
        let listing = read_all(dir.path()).unwrap();
        assert_eq!(listing.receipts.len(), 1);
        let error = listing.damaged[0].to_string();
        assert!(error.contains("x.json is not a receipt"), "{error}");
    }

    #[test]
    fn receipts_that_others_could_have_written_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let valid = receipt(10, None);
        let path = dir.path().join(valid.file_name());
        store_receipt(&valid, &path).unwrap();
        for (path, mode) in [(path.as_path(), 0o666), (dir.path(), 0o777)] {
            files::change_mode(path, mode).unwrap();
            let error = read_all(dir.path()).unwrap_err();
            assert!(
                matches!(&error, ReceiptError::InsecurePermissions(it) if it.path == path),
                "{error}"
            );
            files::change_mode(path, 0o700).unwrap();
        }
        assert_eq!(read_all(dir.path()).unwrap().receipts.len(), 1);
    }
}
