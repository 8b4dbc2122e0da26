//! Selects the snapshot to drill.

use etcdha_backup::store::{State, StoredSnapshot};
use etcdha_model::request::{Backup, SnapshotRequest};
use etcdha_model::{RefusalId, SnapshotLocation, advice};

use crate::Refusal;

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
        let fix = advice!(
            "save one: {}; or name another directory",
            SnapshotRequest::Save("DIR".into())
        );
        return Err(Refusal::new(RefusalId::NoSnapshot, what, fix));
    };
    if let State::Damaged(why) = &stored.state {
        let what = format!("{}: {why}", stored.location);
        let fix = advice!(
            "save another one now; {} shows all that is wrong",
            SnapshotRequest::Verify(Backup::by_default())
        );
        return Err(Refusal::new(RefusalId::SnapshotDamaged, what, fix));
    }
    Ok(stored)
}
