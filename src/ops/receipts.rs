//! Finds receipts of earlier runs, for `resume` and `undo`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::node_files::OPERATOR;
use super::ssh_hosts;
use crate::node::receipts_on;
use crate::plan::{Receipt, ReceiptError, StepRecord};
use crate::sys::at_once;
use crate::sys::files::{self, FileError};
use crate::sys::machine;
use crate::sys::records::digests;
use crate::sys::trust;

/// Older ones of a host are not brought here: nobody takes them back.
const MOST_FETCHED: usize = 30;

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
    /// Why the others can't be: one that was cut short long ago must not stand in the way of the rest.
    pub damaged: Vec<ReceiptError>,
}

/// Reads every receipt of a directory. A directory that isn't there holds none.
///
/// # Errors
/// Where the directory can't be read, or others could have written it or a receipt.
pub fn read_all(directory: &Path) -> Result<Listing, ReceiptError> {
    trust::demand(directory)?;
    let names = files::list(directory)?;
    let names = names
        .iter()
        .filter(|name| name.ends_with(".json") && !name.starts_with('.'));
    let mut listing = Listing::default();
    for name in names {
        let path = directory.join(name);
        match Receipt::load_trusted(&path) {
            Ok(receipt) => listing.receipts.push(FoundReceipt { path, receipt }),
            Err(error @ ReceiptError::Distrusted(_)) => return Err(error),
            Err(error) => listing.damaged.push(error),
        }
    }
    Ok(listing)
}

/// The receipts of a directory that can be read; the log names the others.
///
/// # Errors
/// As [`read_all`].
pub fn list(directory: &Path) -> Result<Vec<FoundReceipt>, ReceiptError> {
    let listing = read_all(directory)?;
    for error in &listing.damaged {
        tracing::warn!("passed over: {error}");
    }
    Ok(listing.receipts)
}

/// The receipts of a directory by name, each with the SHA-256 of its text.
type Digests = BTreeMap<String, String>;

/// What the hosts that are reached by ssh have in their directories of receipts. One that can't tell is left out.
pub fn on_hosts() -> BTreeMap<PathBuf, Digests> {
    let roots = ssh_hosts::roots();
    let places = roots.iter().map(|root| receipts_on(root));
    let mut found = BTreeMap::new();
    for (digests, place) in at_once(places, |place| (digests(&place), place)) {
        match digests {
            Ok(digests) => drop(found.insert(place, digests)),
            Err(error) => tracing::warn!("{error}: {}", error.source),
        }
    }
    found
}

/// Brings what others have done from their machines into a directory of receipts: hosts have copies of all. Returns the
/// files that were written.
///
/// # Errors
/// The directory can't be read or written.
pub fn fetch(directory: &Path) -> Result<Vec<PathBuf>, ReceiptError> {
    let there = on_hosts();
    if there.is_empty() {
        return Ok(Vec::new());
    }
    let mut known = digests(directory)?;
    let mut written = Vec::new();
    for (place, found) in there {
        for (name, digest) in found.into_iter().rev().take(MOST_FETCHED) {
            if known.get(&name) == Some(&digest) {
                continue;
            }
            let (path, there) = (directory.join(&name), place.join(&name));
            let receipt = match Receipt::load(&there) {
                Ok(receipt) => receipt,
                Err(error) => {
                    tracing::warn!("passed over: {error}");
                    continue;
                }
            };
            let own = match known.contains_key(&name) {
                true => Receipt::load(&path).ok(),
                false => None,
            };
            let Some(receipt) = believed(own, receipt, &machine::name()) else {
                continue;
            };
            files::ensure_dir(directory, 0o700)?;
            receipt.store(&path)?;
            known.insert(name, digest);
            written.push(path);
        }
    }
    Ok(written)
}

/// What is believed of a receipt that a host has. Whoever is root there could have written it, and must gain nothing on this machine:
/// of what was done from here, the own record counts, and nobody else's names files of this machine.
fn believed(own: Option<Receipt>, theirs: Receipt, here: &str) -> Option<Receipt> {
    match own {
        Some(own) if own.revision >= theirs.revision || own.plan != theirs.plan => None,
        Some(mut own) if own.is_from(here) => {
            // Somebody has taken it back.
            for (own, theirs) in own.steps.iter_mut().zip(theirs.steps) {
                let outcome = std::mem::take(&mut own.outcome);
                *own = StepRecord { outcome, ..theirs };
            }
            (own.result, own.revision) = (theirs.result, theirs.revision);
            Some(own)
        }
        _ => {
            let is_of_hosts = theirs.plan.nodes().iter().any(|node| *node != OPERATOR);
            (is_of_hosts && !theirs.is_from(here)).then_some(theirs)
        }
    }
}

/// Removes what a run that was killed while it wrote its receipt has left.
pub fn tidy(directory: &Path) {
    files::sweep(directory);
}

/// Removes receipts beyond the newest `keep`: they are small, but a daemon may write many.
///
/// # Errors
/// Where a file can't be removed.
pub fn prune(found: &[FoundReceipt], keep: usize) -> Result<(), FileError> {
    let surplus = found.len().saturating_sub(keep);
    found[..surplus]
        .iter()
        .try_for_each(|found| files::remove(&found.path))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::plan::VerifyMembers;
    use crate::plan::{Action, Outcome, Plan, Step, StepState};

    fn receipt(second: i64, result: Option<&str>) -> Receipt {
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
        receipt.result = result.map(str::to_owned);
        receipt
    }

    #[test]
    fn receipts_are_found_in_the_order_of_time() {
        let dir = tempfile::tempdir().unwrap();
        assert!(list(&dir.path().join("none")).unwrap().is_empty());
        for (second, result) in [(20, None), (10, Some("done"))] {
            let receipt = receipt(second, result);
            receipt
                .store(&dir.path().join(receipt.file_name()))
                .unwrap();
        }
        let found = list(dir.path()).unwrap();
        let times: Vec<_> = found
            .iter()
            .map(|f| f.receipt.started_at.as_second())
            .collect();
        assert_eq!(times, [10, 20]);
        assert!(found.last().unwrap().receipt.is_unfinished());
        prune(&found, 1).unwrap();
        assert_eq!(list(dir.path()).unwrap().len(), 1);
    }

    #[test]
    fn a_host_s_receipt_never_speaks_for_this_machine() {
        let of = |machine: Option<&str>, on: &str, revision| {
            let mut receipt = receipt(10, Some("done"));
            let step = Step {
                on: on.into(),
                action: Action::VerifyMembers(VerifyMembers { voters: 1 }),
                voters: None,
            };
            receipt.plan.steps.push(step);
            receipt.steps.push(StepRecord::default());
            receipt.machine = machine.map(str::to_owned);
            receipt.revision = revision;
            receipt
        };
        let taken = |own, theirs| believed(own, theirs, "desk").is_some();
        assert!(taken(None, of(Some("laptop"), "m1", 1)));
        // Planted: it names no machine, or this one, or files of whoever reads it.
        assert!(!taken(None, of(None, "m1", 1)));
        assert!(!taken(None, of(Some("desk"), "m1", 1)));
        assert!(!taken(None, of(Some("laptop"), OPERATOR, 1)));
        // What this machine did is known here; that it was taken back is news.
        let own = of(Some("desk"), "m1", 1);
        let mut theirs = of(Some("desk"), "m1", 2);
        theirs.steps[0].outcome = Outcome::Unchanged;
        theirs.steps[0].state = StepState::Undone;
        let merged = believed(Some(own.clone()), theirs.clone(), "desk").unwrap();
        assert_eq!(merged.steps[0].state, StepState::Undone);
        assert_eq!(merged.steps[0].outcome, own.steps[0].outcome);
        theirs.plan.steps.clear();
        assert!(!taken(Some(own.clone()), theirs));
        assert!(!taken(Some(own.clone()), own));
    }

    #[test]
    fn a_damaged_receipt_is_named_and_passed_over() {
        let dir = tempfile::tempdir().unwrap();
        let sound = receipt(10, None);
        sound.store(&dir.path().join(sound.file_name())).unwrap();
        files::write_atomic(&dir.path().join("x.json"), b"{}", 0o600).unwrap();
        let listing = read_all(dir.path()).unwrap();
        assert_eq!(listing.receipts.len(), 1);
        let error = listing.damaged[0].to_string();
        assert!(error.contains("x.json is not a receipt"), "{error}");
    }

    #[test]
    fn receipts_that_others_could_have_written_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let sound = receipt(10, None);
        let path = dir.path().join(sound.file_name());
        sound.store(&path).unwrap();
        for (path, mode) in [(path.as_path(), 0o666), (dir.path(), 0o777)] {
            files::change_mode(path, mode).unwrap();
            let error = read_all(dir.path()).unwrap_err();
            assert!(
                matches!(&error, ReceiptError::Distrusted(it) if it.path == path),
                "{error}"
            );
            files::change_mode(path, 0o700).unwrap();
        }
        assert_eq!(read_all(dir.path()).unwrap().receipts.len(), 1);
    }
}
