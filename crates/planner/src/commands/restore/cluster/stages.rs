//! Defines what is staged on each host, and where: the parameters of single-member restores that
//! together form one cluster.

use std::path::{Path, PathBuf};

use etcdha_inventory::restoring::{
    MemberTarget, ObservedDir, ObservedMember, ObservedSnapshot, Occupancy, Restoring,
};
use etcdha_inventory::supervisor::MemberSupervisor;
use etcdha_model::{EtcdVersion, Host, MemberSpec, NodeName, PeerUrl, Refusal, RefusalId, advice};
use etcdha_steps::{DataSwap, InitialPeer, RestoreDataDir, RestoredMember, StageData, SwapPaths};

use super::plan::pod;
use super::{ClusterRestore, preflight, urls};
use crate::commands::restore::member::{self, MemberRestore, RequestedOwner, RestoredIds};
use crate::loss::data::SIBLING_INFIX;

/// Returns the snapshot if it passes the checks of a single-member restore.
pub(super) fn validated_snapshot<'a>(
    request: &ClusterRestore,
    observed: &'a Restoring,
) -> Result<&'a ObservedSnapshot, Refusal> {
    let contents = &observed.snapshot.contents;
    let snapshot = member::trusted(&request.snapshot, contents, request.skip_hash_check)?;
    member::first_revision(Some(request.bump), snapshot)?;
    Ok(snapshot)
}

/// Builds a single-member restore request, without the host-specific settings.
fn single_member_request(
    request: &ClusterRestore,
    node: NodeName,
    member: &str,
    data_dir: PathBuf,
    wal_dir: Option<PathBuf>,
) -> MemberRestore {
    MemberRestore {
        snapshot: request.snapshot.clone(),
        node,
        member: member.to_owned(),
        members: Vec::new(),
        token: None,
        data_dir,
        wal_dir,
        bump: Some(request.bump),
        skip_hash_check: request.skip_hash_check,
        version: None,
        allow_newer: request.allow_newer,
        owner: RequestedOwner::AsFound,
    }
}

/// The members of the new cluster.
fn initial_members(
    request: &ClusterRestore,
    observed: &Restoring,
) -> Result<Vec<InitialPeer>, Refusal> {
    let members = request.members().zip(&observed.members);
    members
        .map(|(spec, member)| {
            Ok(InitialPeer {
                name: spec.etcd_name().to_owned(),
                peer_urls: urls::peer_urls(request, spec, member)?,
            })
        })
        .collect()
}

/// The release that will run on a member's new data, if its host shows it: the cluster file is
/// stale after every `kubeadm upgrade`.
fn release(observed: &Restoring, member: &ObservedMember) -> Option<EtcdVersion> {
    let running = observed.running.iter().find(|it| it.name == member.name);
    let installed = member
        .supervisor
        .as_ref()
        .and_then(MemberSupervisor::release);
    installed.or_else(|| running?.release.clone())
}

/// Says on which host the release is too old, and how that is known.
fn on_host(mut refusal: Refusal, observed: &Restoring, member: &ObservedMember) -> Refusal {
    if refusal.id == RefusalId::SnapshotNewer {
        refusal.what = format!("{}: {}", member.name, refusal.what);
        if release(observed, member).is_none() {
            refusal.what.push_str(", according to the cluster file");
            return refusal.with_fix(advice!(
                "correct etcd.version there, or {}",
                refusal.advice()
            ));
        }
    }
    refusal
}

fn member_restore(
    request: &ClusterRestore,
    observed: &Restoring,
    member: &ObservedMember,
    tag: &str,
) -> Result<(MemberRestore, MemberTarget), Refusal> {
    let Some(data) = &member.data else {
        let what = format!("{}: its data directory is not known", member.name);
        return Err(Refusal::new(
            RefusalId::EtcdManifestDiffers,
            what,
            "correct its manifest",
        ));
    };
    let sibling = |dir: &ObservedDir, is_mount| ObservedDir {
        path: sibling_path(&dir.path, is_mount, "new", tag),
        occupancy: Occupancy::Empty,
        found: None,
        ..dir.clone()
    };
    let data_dir = sibling(&data.data_dir, data.is_mount);
    let wal_dir = data
        .wal_dir
        .as_ref()
        .map(|wal| sibling(wal, data.is_wal_mount));
    let wal_path = wal_dir.as_ref().map(|wal| wal.path.clone());
    let spec = request.spec.member(&member.name);
    let name = spec.map_or(member.name.as_str(), MemberSpec::etcd_name);
    let declared = || request.spec.etcd.version.clone();
    let options = MemberRestore {
        members: initial_members(request, observed)?,
        version: Some(release(observed, member).unwrap_or_else(declared)),
        ..single_member_request(
            request,
            member.name.clone(),
            name,
            data_dir.path.clone(),
            wal_path,
        )
    };
    let seen = MemberTarget {
        snapshot: observed.snapshot.contents.clone(),
        data_dir,
        wal_dir,
        owner: member.owner.clone(),
        writer: member.writer,
    };
    Ok((options, seen))
}

/// Returns the path of a directory beside `path`, or inside it if it is a mount point.
fn sibling_path(path: &Path, is_mount: bool, what: &str, tag: &str) -> PathBuf {
    if is_mount {
        path.join(format!("{SIBLING_INFIX}{what}-{tag}"))
    } else {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        path.with_file_name(format!("{name}{SIBLING_INFIX}{what}-{tag}"))
    }
}

/// Returns what is staged on each host.
pub(super) fn stages(
    request: &ClusterRestore,
    observed: &Restoring,
    snapshot: &ObservedSnapshot,
) -> Result<Vec<StageData>, Refusal> {
    let hash_kv = observed
        .snapshot
        .expected_hash
        .as_ref()
        .map_or(0, |found| found.hash);
    let mut stages = Vec::new();
    for member in &observed.members {
        // The directory names contain the cluster ID, which does not depend on them.
        let (options, seen) = member_restore(request, observed, member, "")?;
        let params = member::restore_step(&options, &seen);
        let ids = ids_of(&params.map_err(|refusal| on_host(refusal, observed, member))?)?;
        let tag = ids.cluster.to_string();
        let (options, seen) = member_restore(request, observed, member, &tag)?;
        let params = member::restore_step(&options, &seen)?;
        let swap = swap(request, member, &params, ids, &tag)?;
        stages.push(StageData {
            order: params,
            hash_kv,
            swap,
        });
    }
    assert!(
        stages
            .iter()
            .all(|stage| stage.order.content == snapshot.summary.content)
    );
    Ok(stages)
}

fn swap(
    request: &ClusterRestore,
    member: &ObservedMember,
    params: &RestoreDataDir,
    ids: RestoredIds,
    tag: &str,
) -> Result<DataSwap, Refusal> {
    let (Some(data), Some(spec)) = (&member.data, request.spec.member(&member.name)) else {
        let what = format!("{} is not in the cluster file", member.name);
        return Err(Refusal::new(
            RefusalId::UnknownMember,
            what,
            "add it under members:",
        ));
    };
    let swap_paths = |dir: &ObservedDir, is_mount| SwapPaths {
        place: dir.path.clone(),
        new: sibling_path(&dir.path, is_mount, "new", tag),
        before: sibling_path(&dir.path, is_mount, "before", tag),
    };
    // The port is probed to check that the member has stopped, which needs an IP address.
    let mut peer_url = request.spec.peer_url(spec);
    if let Some(PeerUrl(url)) = urls::peer_urls(request, spec, member)?.into_iter().next() {
        peer_url.0.port = url.port;
        if matches!(url.host, Host::Ip(ip) if !ip.is_loopback()) {
            peer_url.0.host = url.host;
        }
    }
    Ok(DataSwap {
        member_id: ids.member,
        cluster_id: ids.cluster,
        data_dir: swap_paths(&data.data_dir, data.is_mount),
        wal_dir: data
            .wal_dir
            .as_ref()
            .map(|wal| swap_paths(wal, data.is_wal_mount)),
        owner: params.owner,
        is_new: data.data_dir.found.is_none(),
        peer_url,
        is_service: preflight::is_service(request, &member.name),
    })
}

fn ids_of(params: &RestoreDataDir) -> Result<RestoredIds, Refusal> {
    member::ids(params).map_err(|error| {
        let fix = "give every member its own name and address";
        Refusal::new(RefusalId::HostsShareRoot, error.to_string(), fix)
    })
}

pub(super) fn ids(stages: &[StageData]) -> Result<Vec<RestoredIds>, Refusal> {
    stages.iter().map(|stage| ids_of(&stage.order)).collect()
}

pub(super) fn restored_members(
    observed: &Restoring,
    stages: &[StageData],
    ids: &[RestoredIds],
) -> Vec<RestoredMember> {
    let members = observed.members.iter().zip(stages.iter().zip(ids));
    members
        .map(|(member, (stage, ids))| RestoredMember {
            on: member.name.clone(),
            id: ids.member,
            client_url: member.client_url.clone(),
            manifest: pod(member).map(|pod| pod.path.clone()),
            before: stage.swap.data_dir.before.clone(),
        })
        .collect()
}

pub(super) fn ensure_free_space(
    request: &ClusterRestore,
    observed: &Restoring,
    snapshot: &ObservedSnapshot,
    stages: &[StageData],
) -> Result<(), Refusal> {
    for (member, stage) in observed.members.iter().zip(stages) {
        let ids = ids_of(&stage.order)?;
        let staged = member.data.iter().flat_map(|data| &data.staged_dirs);
        // Data that is already staged or in place needs no more space.
        if preflight::holds(member, &ids) || staged.clone().any(|d| *d == stage.order.data_dir.path)
        {
            continue;
        }
        let (_, seen) = member_restore(request, observed, member, &ids.cluster.to_string())?;
        member::check_free_space(&seen, snapshot).map_err(|refusal| {
            Refusal::new(
                refusal.id,
                format!("{}: {}", member.name, refusal.what),
                "free up space there: the new data is made beside the old",
            )
        })?;
    }
    Ok(())
}

/// Ensures that the path where the old data will be kept is not taken.
pub(super) fn ensure_backup_path_free(
    observed: &Restoring,
    stages: &[StageData],
    ids: &[RestoredIds],
) -> Result<(), Refusal> {
    for ((member, stage), ids) in observed.members.iter().zip(stages).zip(ids) {
        let before = &stage.swap.data_dir.before;
        let Some(data) = &member.data else { continue };
        if data.has_member && !preflight::holds(member, ids) && data.old_dirs.contains(before) {
            let what = format!(
                "{} on {} holds old data already, and so does {}",
                before.display(),
                member.name,
                data.data_dir.path.display()
            );
            let fix = format!("check both, and move {} away", before.display());
            return Err(Refusal::new(RefusalId::DataDirOccupied, what, fix));
        }
    }
    Ok(())
}
