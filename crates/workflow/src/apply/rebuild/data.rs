//! Plans the data of a rebuilt etcd: that of the first master, or of every external member.

use std::path::PathBuf;

use etcdha_clients::etcd::connect_all;
use etcdha_host::node::Account;
use etcdha_host::stat;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::remains::RebuildMarker;
use etcdha_inventory::restoring::{MemberTarget, ObservedSnapshot};
use etcdha_manifest::etcd_declared::{QUOTA_FLAG, declared_settings};
use etcdha_model::{ClusterId, MemberSpec, RefusalId, Topology};
use etcdha_plan::{InitialPeer, MARK, OwnerIds, RestoreMark, Step};
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::commands::restore::member::{self as restore, MemberRestore, RequestedOwner};
use etcdha_planner::loss::data::ensure_fits_quota;
use jiff::Timestamp;

use super::{RebuildRequest, etcd_hosts, progress};
use crate::snapshot::restore::{RestoreRequest, observe_dir, owner, reserve_space, writer_on};
use crate::{Cluster, ObserveError, Refusal};

/// The least distance between the snapshot's revision and the first new one, as etcd recommends.
const MIN_BUMP: i64 = 1_000_000_000;

/// The moment from which the first revision is counted: the beginning of 2020.
const EPOCH: Timestamp = Timestamp::constant(1_577_836_800, 0);

/// Returns the revision at which a rebuilt cluster begins.
///
/// The record of an earlier restore is lost with the masters, so the clock takes its place: the
/// revision counts microseconds. No cluster writes a million times a second, and so a later rebuild
/// always begins beyond every revision that an earlier one has handed out.
pub(super) fn first_revision(snapshot_revision: i64, now: Timestamp) -> i64 {
    let by_clock = now.as_microsecond().saturating_sub(EPOCH.as_microsecond());
    by_clock.max(snapshot_revision.saturating_add(MIN_BUMP))
}

/// Returns the revision of an external etcd that is to keep its data.
///
/// # Errors
/// It does not answer, or has less than the backup. An etcd that has begun again on empty disks would
/// make the kubelets stop their pods.
pub(super) async fn kept_revision(
    request: &RebuildRequest,
    snapshot: &ObservedSnapshot,
    old_master: Option<&OldMaster>,
) -> Result<i64, ObserveError> {
    let prefix = old_master.and_then(|old| old.pods.first()?.flag("etcd-prefix"));
    let prefix = format!("{}/", prefix.unwrap_or("/registry").trim_end_matches('/'));
    let (mut revision, mut keys) = (0, 0);
    for member in connect_all(&request.apply.etcd()?).await?.iter().take(1) {
        let read = member.linearizable_read().await?;
        (revision, keys) = (read.0, member.count_at(&prefix, read).await?);
    }
    let saved = snapshot.summary.revision;
    if keys > 0 && revision >= saved {
        return Ok(revision);
    }
    let what = format!(
        "etcd does not have the cluster's data: it is at revision {revision} with {keys} keys below \
         {prefix}, and the backup is of revision {saved}"
    );
    let fix = "stop etcd on all its hosts, move the contents of its data directories elsewhere, and \
               restore again";
    Err(Refusal::new(RefusalId::DataDirOccupied, what, fix).into())
}

/// Checks the quota of the cluster file, or else that of the lost master's member.
pub(super) fn ensure_fits(
    spec: &Cluster,
    snapshot: &ObservedSnapshot,
    old_master: Option<&OldMaster>,
) -> Result<(), Refusal> {
    let declared = declared_settings(&spec.etcd);
    let carried = old_master.and_then(|old| old.etcd.as_ref()?.value(QUOTA_FLAG));
    let value = declared.get(QUOTA_FLAG).map(String::as_str).or(carried);
    let (size, place) = (
        snapshot.summary.used_bytes,
        "etcd.quotaBackendBytes in the cluster file",
    );
    members(spec)
        .into_iter()
        .try_for_each(|member| ensure_fits_quota(&member.name, size, value, place))
}

/// The members that get the snapshot. The other masters join the first one later.
pub(super) fn members(spec: &Cluster) -> Vec<&MemberSpec> {
    let count = match spec.topology {
        Topology::Stacked => 1,
        Topology::External => usize::MAX,
    };
    spec.etcd_members().take(count).collect()
}

/// Plans the members' data, and returns it with the ID of the cluster that they will form.
pub(super) fn plan(
    request: &RebuildRequest,
    snapshot: &ObservedSnapshot,
    external: &[EtcdHost],
    first_revision: i64,
) -> Result<(Vec<Step>, Option<ClusterId>), ObserveError> {
    let (spec, mut steps, mut cluster_id) = (&request.apply.spec, Vec::new(), None);
    for member in members(spec) {
        let single = single_member(request, member, snapshot, first_revision);
        let node = &single.node;
        let mut data_dir = observe_dir(node, &single.data_dir)?;
        let snapshot = Ok(snapshot.clone());
        reserve_space(&mut data_dir, &node.host, &snapshot);
        let wal_dir = single.wal_dir.as_deref();
        let observed = MemberTarget {
            snapshot,
            owner: match etcd_hosts::account_on(external, member) {
                Some(Account { uid, gid }) => Ok(OwnerIds { uid, gid }),
                None => owner(node, &single.owner, &data_dir)?,
            },
            wal_dir: wal_dir.map(|path| observe_dir(node, path)).transpose()?,
            data_dir,
            writer: writer_on(&node.host),
        };
        let step = restore::restore_step(&single, &observed)?;
        let ids = restore::ids(&step).map_err(|error| {
            let fix = "give every member its own name and address";
            Refusal::new(RefusalId::HostsShareRoot, error.to_string(), fix)
        })?;
        cluster_id = Some(ids.cluster);
        let log = single.wal_dir.clone();
        let log = log.unwrap_or_else(|| single.data_dir.join("member/wal"));
        let is_written = node
            .log_identity(&log)?
            .is_some_and(|(_, id)| id == ids.cluster)
            && stat::exists(node.path(single.data_dir.join("member")))?;
        if !is_written {
            let planned = restore::plan(&single, &observed)?.steps;
            steps.extend(planned.into_iter().map(Step::independent));
        }
    }
    Ok((steps, cluster_id))
}

fn single_member(
    request: &RebuildRequest,
    member: &MemberSpec,
    snapshot: &ObservedSnapshot,
    first_revision: i64,
) -> RestoreRequest {
    let spec = &request.apply.spec;
    let peer = |member: &MemberSpec| InitialPeer {
        name: member.etcd_name().to_owned(),
        peer_urls: vec![spec.peer_url(member)],
    };
    let wal_dir = spec.etcd.extra_args.iter().find(|it| it.name == "wal-dir");
    let node = spec.node(member);
    let opened = Some(request.opened.clone());
    let request = MemberRestore {
        snapshot: request.snapshot.clone(),
        node: node.name.clone(),
        member: member.etcd_name().to_owned(),
        members: members(spec).into_iter().map(peer).collect(),
        token: None,
        data_dir: spec.data_dir(&member.name).to_owned(),
        wal_dir: wal_dir.map(|argument| PathBuf::from(&argument.value)),
        bump: Some(first_revision.abs_diff(snapshot.summary.revision)),
        skip_hash_check: request.skip_hash_check,
        version: Some(spec.etcd.version.clone()),
        allow_newer: request.allow_newer,
        owner: match spec.topology {
            Topology::Stacked => RequestedOwner::AsFound,
            Topology::External => RequestedOwner::Named {
                user: spec.etcd.service.user.clone(),
                group: None,
            },
        },
    };
    RestoreRequest {
        opened,
        node,
        request,
    }
}

/// Leaves the mark from which a later, ordinary restore learns how far to raise the revision.
pub(super) fn marks(
    request: &RebuildRequest,
    marker: &RebuildMarker,
) -> Result<Vec<Step>, ObserveError> {
    let (spec, mut steps) = (&request.apply.spec, Vec::new());
    let Some(cluster_id) = marker.cluster_id else {
        return Ok(steps);
    };
    let mark = RestoreMark {
        cluster_id,
        // An ordinary restore of the same snapshot is not a repetition of this one.
        snapshot_sha256: String::new(),
        first_revision: marker.first_revision,
        hash_kv: 0,
        proven_at: Timestamp::now(),
        old_data: PathBuf::new(),
    };
    let text = serde_json::json!(mark).to_string();
    for member in members(spec) {
        let directory = spec.node(member).backups(&request.apply.add.backup_dir);
        let (what, path) = ("the mark of the restore", directory.join(MARK));
        steps.extend(progress::write(spec, member, what, path, text.clone())?);
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn a_second_rebuild_from_one_backup_repeats_no_revision() {
        let now: Timestamp = "2026-02-03T04:05:06Z".parse().unwrap();
        let first = first_revision(500, now);
        // This is far more than etcd can write in a minute.
        let handed_out = first + 60 * 100_000;
        assert!(first_revision(500, now + SignedDuration::from_mins(1)) > handed_out);
        // Tools that read numbers as floating-point values still get it exactly.
        assert!(first < 1 << 53);
        assert_eq!(first_revision(first, now), first + MIN_BUMP);
    }
}
