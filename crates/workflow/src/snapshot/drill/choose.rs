//! Selects the snapshot to drill.

use etcdha_clients::s3::S3Access;
use etcdha_model::{RefusalId, SnapshotLocation};
use jiff::Timestamp;

use crate::Refusal;
use crate::snapshot::store::{ListError, State, StoredSnapshot, newest_at};

/// Why there is no snapshot to drill.
#[derive(Debug, thiserror::Error)]
pub enum ChooseError {
    /// The file, the directory or the store can't be read.
    #[error(transparent)]
    Read(#[from] ListError),
    /// There is none, or the newest is damaged, which is what a drill is meant to reveal.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Selects the given file, or the newest snapshot in a directory or below a prefix. If the newest
/// is damaged, it does not fall back to an older one.
pub async fn choose(
    source: &SnapshotLocation,
    store: Option<&S3Access>,
    now: Timestamp,
) -> Result<StoredSnapshot, ChooseError> {
    let Some(stored) = newest_at(source, store, now).await? else {
        let what = format!("{source} holds no snapshot (*.db)");
        let fix = "save one: etcdha snapshot save DIR; or name another directory";
        return Err(Refusal::new(RefusalId::NoSnapshot, what, fix).into());
    };
    if let State::Damaged(why) = &stored.state {
        let what = format!("{}: {why}", stored.location);
        let fix = "save another one now; etcdha snapshot verify shows all that is wrong";
        return Err(Refusal::new(RefusalId::SnapshotDamaged, what, fix).into());
    }
    Ok(stored)
}
