//! Why `restore --only` finds nothing to plan from.

use etcdha_formats::snapshot::undelete::{MAX_KEYS, PastDeletion, Selection};
use etcdha_model::{Refusal, RefusalId, SnapshotLocation, counted};

/// The most deletions that a refusal lists.
const MAX_LISTED: usize = 6;

pub fn too_many_keys(selection: &Selection) -> Refusal {
    let what = format!("{selection} has more than {MAX_KEYS} keys");
    let fix = "bring them back in parts, each named by a longer prefix";
    Refusal::new(RefusalId::SelectionUnsupported, what, fix)
}

pub fn no_key(selection: &Selection, moment: &str) -> Refusal {
    let what = format!("{moment} has no key of {selection}");
    let fix = "check the name, or choose an earlier moment or snapshot";
    Refusal::new(RefusalId::DeletionNotFound, what, fix)
}

/// `what` says what etcd's history lacks.
pub fn no_backup(what: String) -> Refusal {
    let fix = "check the name, or name a backup: a snapshot, its directory, or s3://BUCKET/PREFIX";
    Refusal::new(RefusalId::DeletionNotFound, what, fix)
}

pub fn wrong_digest(snapshot: &SnapshotLocation) -> Refusal {
    let what = format!("{snapshot} does not end with the SHA-256 of its contents");
    let fix = "take another snapshot; for a copy of a member's database, add --skip-hash-check";
    Refusal::new(RefusalId::DigestMismatch, what, fix)
}

pub fn ambiguous(selection: &Selection, deletions: &[PastDeletion]) -> Refusal {
    let mut what = format!("it is not clear which deletion of {selection} is meant");
    for deletion in deletions.iter().rev().take(MAX_LISTED) {
        let keys = counted(deletion.keys, "key");
        what += &format!("\n{keys}: --at {}", deletion.before);
    }
    let fix = "add the flag at the end of a line, of which the first is the latest; \
               --dry-run shows the keys";
    Refusal::new(RefusalId::MomentAmbiguous, what, fix)
}
