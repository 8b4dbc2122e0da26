//! Selects the snapshot to drill.

use etcdha_model::{RefusalId, SnapshotLocation};

use crate::Refusal;
use crate::snapshot::store::{State, StoredSnapshot};

/// Accepts the snapshot that was named at `source`, or the newest one there. If that is damaged, it
/// does not fall back to an older one, because this is what a drill is meant to reveal.
///
/// # Errors
/// There is none, or it is damaged.
pub fn choose(
    source: &SnapshotLocation,
    found: Option<StoredSnapshot>,
) -> Result<StoredSnapshot, Refusal> {
    let Some(stored) = found else {
        let what = format!("{source} holds no snapshot (*.db)");
        let fix = "save one: etcdha snapshot save DIR; or name another directory";
        return Err(Refusal::new(RefusalId::NoSnapshot, what, fix));
    };
    if let State::Damaged(why) = &stored.state {
        let what = format!("{}: {why}", stored.location);
        let fix = "save another one now; etcdha snapshot verify shows all that is wrong";
        return Err(Refusal::new(RefusalId::SnapshotDamaged, what, fix));
    }
    Ok(stored)
}
