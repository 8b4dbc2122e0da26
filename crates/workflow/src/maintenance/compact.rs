//! `compact`: drops old revisions.

use etcdha_clients::etcd::{ClusterAccess, Connection, observe_settled};
use etcdha_model::{ClusterSpec, RefusalId, Revision};
use etcdha_plan::{Action, Compact, Plan, Step, Target};
use etcdha_planner::guards::health::require_quorum;

use crate::{ObserveError, Refusal};

/// Plans a compaction to `revision`, or else one that leaves `keep` earlier revisions.
///
/// # Errors
/// The cluster has no quorum, or has not reached that revision.
pub async fn plan(
    spec: &ClusterSpec,
    access: &ClusterAccess,
    revision: Option<i64>,
    keep: u32,
) -> Result<Plan, ObserveError> {
    let view = observe_settled(access).await?.ignoring_nospace();
    require_quorum(&view)?;
    let connection = Connection::to_any(&view.live_endpoints(), access).await?;
    let Revision(now) = connection.linearizable_read().await?;
    let revision = revision.unwrap_or(now - i64::from(keep));
    if revision > now {
        let what = format!("found revision {revision}, expected at most the cluster's, {now}");
        return Err(Refusal::new(
            RefusalId::RevisionAhead,
            what,
            "to drop all history: etcdha compact --keep-revisions 0",
        )
        .into());
    }
    let mut plan = Plan {
        command: "compact".to_owned(),
        headline: format!("compact cluster {}, which is at revision {now}", spec.name),
        ..Plan::default()
    };
    if !connection.is_compacted_to(Revision(revision)).await? {
        plan.steps.push(Step::new(
            Target::Cluster,
            Action::Compact(Compact { revision }),
        ));
        plan.notes.push(
            "Watchers that are further behind have to list again. The files shrink only with \
             etcdha defrag."
                .to_owned(),
        );
    }
    Ok(plan)
}
