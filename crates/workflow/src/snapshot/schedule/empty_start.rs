//! Finds out whether the cluster that a job has just saved has lost its data and started empty.

use etcdha_backup::store::list_snapshots;
use etcdha_clients::s3::S3Access;
use etcdha_formats::snapshot::history::{Evidence, Relation, relation};
use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_model::SnapshotLocation;
use jiff::Timestamp;

/// Returns the last snapshot at `location` from before such a start. `saved` is the new snapshot,
/// and `previous` is the job's record of its run before.
pub async fn last_before_empty_start(
    location: &SnapshotLocation,
    store: Option<&S3Access>,
    saved: &Evidence,
    previous: Option<&LastRun>,
) -> Option<Evidence> {
    let last_saved = previous.and_then(|run| run.last_saved.as_deref());
    let known = previous.and_then(|run| run.before_empty_start.as_deref());
    let change = last_saved.map(|last| relation(last, saved));
    if change == Some(Relation::SameHistory) && known.is_none() {
        return None;
    }
    let now = Timestamp::now();
    match list_snapshots(location, store, now).await {
        Ok(found) => {
            let record = found.last_before_empty_start(now)?.record.as_ref()?;
            Some(Evidence::of_record(record))
        }
        // A job's credentials may allow nothing but uploads.
        Err(_) => match change? {
            Relation::SameHistory => known.cloned(),
            Relation::BeforeEmptyStart => known.or(last_saved).cloned(),
            Relation::BeforeRestore | Relation::OtherCluster | Relation::Unknown => None,
        },
    }
}
