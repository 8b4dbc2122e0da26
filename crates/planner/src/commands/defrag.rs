//! `defrag`: gives the free pages of the databases back, and ends the alarm NOSPACE.

use etcdha_model::etcd::{MemberStatus, NOSPACE};
use etcdha_model::{
    KILLED_WHILE_DEFRAGMENTING, NodeName, Refusal, RefusalId, advice, bytes, counted,
};
use etcdha_steps::{Action, Compact, Defragment, Disarm, Plan, Target};

use crate::request::{Compaction, Request, WorkflowRequest};
use crate::rolling::{Member, Rolling, RollingCluster};

const COMMAND: &str = "etcd defrag";

/// etcd reuses free pages, so less than this is not worth a pause.
const MIN_FREE_BYTES: u64 = 16 << 20;
const MIN_FREE_PERCENT: u64 = 25;

/// Room for the next segment of the log, beside the copy of the database.
const SPARE_BYTES: u64 = 64 << 20;

/// Plans the turns of the named members, or of all, where they pay or are `forced`.
///
/// # Errors
/// A [`Refusal`] if the cluster can't spare one of them, or it could be harmed.
pub(super) fn plan(
    cluster: &RollingCluster,
    names: &[NodeName],
    forced: bool,
) -> Result<Plan, Refusal> {
    if cluster.is_full {
        let what = "the alarm NOSPACE is raised, which defragmenting alone does not end";
        return Err(Refusal::new(
            RefusalId::AlarmRaised,
            what,
            Request::EndNospace,
        ));
    }
    let mut rolling = cluster.rolling()?;
    let mut count = 0;
    for member in cluster.named(names)? {
        let status = member
            .listed
            .status
            .as_ref()
            .ok()
            .filter(|_| member.listed.is_healthy());
        let status = status.ok_or_else(|| member.unhealthy(&cluster.options))?;
        let free = status.db_size.saturating_sub(status.db_in_use);
        rolling.note(format!(
            "{}: {} of {} are free.",
            member.spec.name,
            bytes(free),
            bytes(status.db_size)
        ));
        let is_worth_it = free >= MIN_FREE_BYTES && free >= status.db_size / 100 * MIN_FREE_PERCENT;
        tracing::info!(
            node = %member.spec.name,
            free_bytes = free,
            size_bytes = status.db_size,
            is_worth_it,
            forced,
            "decided whether to defragment the member"
        );
        if forced || is_worth_it {
            let work = step(&mut rolling, cluster, member, status)?;
            rolling.pause(&member.spec.name, &member.listed, Some(work))?;
            count += 1;
        }
    }
    Ok(rolling.finish(COMMAND, &format!("defragment {}", counted(count, "member"))))
}

/// Plans the way out of NOSPACE. Writes have stopped already, so a quorum is enough, and nothing is
/// drained.
///
/// # Errors
/// A [`Refusal`] if there is no quorum, or a member could be harmed.
pub(super) fn plan_nospace(cluster: &RollingCluster) -> Result<Plan, Refusal> {
    let mut rolling = cluster.rolling()?;
    if let Some(revision) = cluster.view.revision().filter(|_| cluster.is_full) {
        rolling.push(
            Target::Cluster,
            Action::Compact(Compact {
                revision: revision.0,
            }),
        );
        rolling.note("All history is dropped. Watchers that are behind have to list again.");
        for member in cluster.in_turn() {
            let name = &member.spec.name;
            let listed = &member.listed;
            let Some(status) = listed.status.as_ref().ok().filter(|_| listed.read.is_ok()) else {
                rolling.note(format!(
                    "{name} does not serve, and may raise the alarm again when it does."
                ));
                continue;
            };
            let work = step(&mut rolling, cluster, member, status)?;
            rolling.move_leader_away(listed);
            rolling.push(name, work);
        }
        rolling.push(
            Target::Cluster,
            Action::Disarm(Disarm {
                kinds: vec![NOSPACE.to_owned()],
            }),
        );
        rolling.verify();
    }
    Ok(rolling.finish(COMMAND, "end the alarm NOSPACE"))
}

fn step(
    rolling: &mut Rolling<'_>,
    cluster: &RollingCluster,
    member: &Member,
    status: &MemberStatus,
) -> Result<Action, Refusal> {
    let name = &member.spec.name;
    if let Some(release) = member
        .listed
        .release()
        .filter(|release| release.has_fault(KILLED_WHILE_DEFRAGMENTING))
    {
        let what = format!(
            "{name} runs etcd {release}, which corrupts its data if it stops while it is \
             defragmented"
        );
        return Err(Refusal::new(
            RefusalId::DefragUnsafe,
            what,
            advice!(
                "first: {}, with a late 3.5",
                WorkflowRequest::ChooseRelease {
                    is_downgrade: false
                }
            ),
        ));
    }
    let needed = status.db_in_use.saturating_add(SPARE_BYTES);
    match member.free_bytes {
        None => rolling.note(format!("The free disk space of {name} was not checked.")),
        Some(free) if free < needed => {
            let what = format!(
                "{name} has {} free, and the copy of its database needs {}",
                bytes(free),
                bytes(needed)
            );
            return Err(Refusal::new(
                RefusalId::DiskSpace,
                what,
                advice!(
                    "free up space there, or drop the history first: {}",
                    Request::Compact(Compaction::Keep(0))
                ),
            ));
        }
        Some(_) => {}
    }
    Ok(Action::Defragment(Defragment {
        id: member.listed.info.id,
        healthy: cluster.view.quorum_status().healthy,
    }))
}
