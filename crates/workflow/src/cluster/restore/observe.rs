//! Collects the facts for a cluster restore: the snapshot, every host's files, and the running
//! servers. Changes nothing.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::apiserver::ensure_ready;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::leases_and_auth;
use etcdha_formats::snapshot::restore::predict_hash_kv;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::staged_dir::is_same_mount;
use etcdha_host::tcp::{TcpProbeResult, probe};
use etcdha_host::{Hosts, stat, systemd};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, NodeName};
use etcdha_plan::{MARK, SET_ASIDE, client_writes, v2_keys};
use etcdha_planner::member_files::MANIFEST_MODE;
use futures_util::future::join_all;

use super::access::user_of;
use super::encryption;
use super::observed::{
    InspectedSnapshot, MemberSupervisor, Observed, ObservedApiserver, ObservedData, ObservedMember,
};
use super::origin::SnapshotOrigin;
use super::{ClusterRestoreRequest, bootstrap_guard, kubelets, running, undeclared, urls};
use crate::apiserver::credentials::{credential_candidates, select_credentials};
use crate::apiserver::nodes::{control_plane, find_manifest, find_manifest_in};
use crate::hosts::encryption::{FoundEncryption, find as find_encryption};
use crate::hosts::etcd_setup::pod::{self as etcd_pod, FoundEtcd};
use crate::hosts::etcd_setup::unit as etcd_unit;
use crate::hosts::files::operator_node;
use crate::hosts::identity;
use crate::snapshot::files::signers_of;
use crate::snapshot::restore::RequestedOwner;
use crate::{Cluster, snapshot};

pub use crate::snapshot::restore::ObserveError;

/// The infix in the names of directories beside a data directory.
pub(super) const SIBLING_INFIX: &str = ".etcdha-";

/// Reads the whole snapshot. `progress` receives the bytes read and the total; returning false
/// cancels.
///
/// # Errors
/// If the file can't be read, or reading is cancelled.
pub fn observe_snapshot(
    request: &ClusterRestoreRequest,
    progress: &(dyn Fn(u64, u64) -> bool + Sync),
) -> Result<InspectedSnapshot, ObserveError> {
    let opened = request.opened.as_ref();
    let contents = snapshot::restore::snapshot(&request.snapshot, opened, progress)?;
    let first = contents.as_ref().ok().and_then(|found| {
        let bump = i64::try_from(request.bump).ok()?;
        found.summary.revision.checked_add(bump)
    });
    let mut inspected = InspectedSnapshot {
        contents,
        expected_hash: None,
        users: None,
    };
    // Errors in reading the file were already reported above.
    if first.is_some()
        && let Ok(image) = Image::open(snapshot_file(request)?)
    {
        inspected.expected_hash = predict_hash_kv(&image, first, &|_| true).ok();
        let auth = leases_and_auth(&image).unwrap_or_default();
        inspected.users = auth.auth_enabled.then_some(auth.users);
    }
    Ok(inspected)
}

/// Opens the plain snapshot.
pub(super) fn snapshot_file(request: &ClusterRestoreRequest) -> Result<Arc<File>, FileError> {
    match &request.opened {
        Some(file) => Ok(file.clone()),
        None => Ok(Arc::new(files::open_regular(&request.snapshot)?)),
    }
}

/// Inspects the hosts and the running servers. `access` says how to connect to etcd.
///
/// # Errors
/// If a host's files can't be read.
pub async fn observe(
    request: &ClusterRestoreRequest,
    snapshot: InspectedSnapshot,
    access: &ClusterAccess,
) -> Result<Observed, FileError> {
    // Read the logs before querying any server: a write that no response shows is then also missing
    // from the logs.
    let members =
        etcdha_host::parallel_map(request.members(), |member| observed_member(request, member));
    let members: Result<Vec<_>, _> = members.into_iter().collect();
    let (left_out, masters): (Vec<_>, Vec<_>) =
        control_plane(&request.spec).partition(|member| request.is_left_out(&member.name));
    // After a disaster most of them time out, so query them concurrently.
    let (apiservers, stray_apiservers) = tokio::join!(
        join_all(masters.into_iter().map(|it| apiserver(request, it))),
        join_all(left_out.into_iter().map(|it| stray_apiserver(
            &access.hosts,
            it,
            request.spec.apiserver.port
        ))),
    );
    let apiservers: Result<Vec<_>, _> = apiservers.into_iter().collect();
    let apiservers = apiservers?;
    let stray_apiservers = stray_apiservers.into_iter().flatten().collect();
    let mut members = members?;
    for member in &mut members {
        if let Some(data) = &mut member.data {
            data.data_dir
                .reserve_space_for(&member.host, &snapshot.contents);
        }
    }
    let mut origin = SnapshotOrigin::find(request, &members);
    let contents = snapshot.contents.as_ref().ok();
    let kube_system = contents.and_then(|it| it.summary.origin.kube_system.as_ref());
    let (undeclared, (running, unreadable)) = tokio::join!(
        undeclared::find(request, &members, &origin, access),
        running::find(request, &members, kube_system, access)
    );
    origin.compare(request, &snapshot, (&members, &apiservers), &running);
    Ok(Observed {
        kubeadm_lacks_state: bootstrap_guard::kubeadm_lacks_state(request, &apiservers, access)
            .await,
        undeclared: undeclared?,
        stored_values: encryption::stored_values(request, &snapshot, &apiservers)?,
        kubelets: kubelets::observe(request, &snapshot, access.timeout).await,
        snapshot,
        origin,
        self_ids: snapshot::restore::self_ids(),
        members,
        apiservers,
        running,
        unreadable,
        user: user_of(access),
        stray_apiservers,
    })
}

fn observed_member(
    request: &ClusterRestoreRequest,
    member: &MemberSpec,
) -> Result<ObservedMember, FileError> {
    let spec = &request.spec;
    let node = spec.node(member);
    let mut seen = ObservedMember {
        name: member.name.clone(),
        host: node.host.clone(),
        supervisor: None,
        client_url: spec.client_url(member),
        data: None,
        owner: Err("such host".to_owned()),
        mark: None,
    };
    if !stat::is_dir(node.host.root())? {
        return Ok(seen);
    }
    let mark = node.read(&node.backups(&request.backup_dir).join(MARK))?;
    seen.mark = mark.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let located = locate(spec, member, &request.backup_dir)?;
    if let Some(url) = urls::client_url(&node, member, &located.supervisor) {
        seen.client_url = url;
    }
    seen.supervisor = Some(located.supervisor);
    if let Some(data_dir) = located.data_dir {
        let data = data(&node, &data_dir, located.wal_dir.as_deref())?;
        seen.owner = snapshot::restore::owner(&node, &located.owner, &data.data_dir)?;
        seen.data = Some(data);
    }
    Ok(seen)
}

/// A member's supervisor and data directories.
pub(super) struct Located {
    supervisor: MemberSupervisor,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) wal_dir: Option<PathBuf>,
    owner: RequestedOwner,
}

pub(super) fn locate(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<Located, FileError> {
    let node = spec.node(member);
    if spec.is_static_pod(member) {
        let found = etcd_pod::find(&node, backup_dir)?;
        let (data_dir, wal_dir) = match &found {
            FoundEtcd::One(pod) => (pod.data_dir.clone(), pod.wal_dir.clone()),
            _ => (None, None),
        };
        return Ok(Located {
            supervisor: MemberSupervisor::Pod(found),
            data_dir,
            wal_dir,
            owner: RequestedOwner::AsFound,
        });
    }
    let service = &spec.etcd.service;
    let found = etcd_unit::find(&node, &service.unit)?;
    let stated = found.clone().unwrap_or_default();
    let mut arguments = spec.etcd.extra_args.iter();
    let declared_wal = arguments.find(|argument| argument.name == "wal-dir");
    // A unit that sets its data directory would also set the WAL directory.
    let declared_wal = declared_wal.filter(|_| stated.data_dir.is_none());
    let unit = service.unit.file_stem().unwrap_or_default();
    Ok(Located {
        supervisor: MemberSupervisor::Service {
            unit: unit.to_string_lossy().into_owned(),
            is_managed: service.manage && systemd::is_controllable(&node.host)?,
            found: found.map(Box::new),
        },
        data_dir: stated
            .data_dir
            .or_else(|| Some(spec.data_dir(&member.name).to_owned())),
        wal_dir: stated
            .wal_dir
            .or(declared_wal.map(|it| PathBuf::from(&it.value))),
        owner: RequestedOwner::Named {
            user: stated.user.unwrap_or_else(|| service.user.clone()),
            group: None,
        },
    })
}

/// Returns what will start a member, or `None` if its host can't be read.
pub fn supervisor_of(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Option<MemberSupervisor> {
    Some(locate(spec, member, backup_dir).ok()?.supervisor)
}

fn data(node: &Node, data_dir: &Path, wal_dir: Option<&Path>) -> Result<ObservedData, FileError> {
    let data_dir = snapshot::restore::observe_dir(node, data_dir)?;
    let wal_dir = wal_dir
        .map(|path| snapshot::restore::observe_dir(node, path))
        .transpose()?;
    let log = match &wal_dir {
        Some(wal) => wal.path.clone(),
        None => data_dir.path.join("member/wal"),
    };
    let is_wal_mount = match &wal_dir {
        Some(wal) => is_mount(node, &wal.path)?,
        None => false,
    };
    let identity = node.log_identity(&log)?;
    // A log that can't be read must not prevent a restore: etcd can't start on it either.
    let writes = identity.and_then(|_| client_writes(node, &log).ok());
    Ok(ObservedData {
        last_write: writes.and_then(|writes| writes.last),
        is_log_readable: writes.is_some(),
        v2_keys: v2_keys(node, &data_dir.path.join("member/snap"), &log).unwrap_or_default(),
        is_mount: is_mount(node, &data_dir.path)?,
        is_wal_mount,
        has_member: stat::exists(node.path(data_dir.path.join("member")))?,
        identity,
        is_log_blank: identity.is_some() && node.is_log_blank(&log)?,
        old_dirs: sibling_dirs(node, &data_dir.path, "before-")?,
        staged_dirs: sibling_dirs(node, &data_dir.path, "new-")?,
        data_dir,
        wal_dir,
    })
}

/// True if the directory exists on another mount than its parent, so renames between them fail.
fn is_mount(node: &Node, path: &Path) -> Result<bool, FileError> {
    let path = node.path(path);
    match path.parent() {
        Some(parent) if stat::is_dir(&path)? => Ok(!is_same_mount(&path, parent)?),
        _ => Ok(false),
    }
}

/// Lists the directories that earlier restores created beside or inside this one. Empty ones are
/// skipped: their run was killed before it moved anything there.
fn sibling_dirs(node: &Node, path: &Path, what: &str) -> Result<Vec<PathBuf>, FileError> {
    let kept = format!("{SIBLING_INFIX}{what}");
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let parent = path.parent().unwrap_or(Path::new("/"));
    let mut found = Vec::new();
    for (directory, prefix) in [(parent, format!("{name}{kept}")), (path, kept.clone())] {
        let names = files::list(node.path(directory))?;
        for name in names.iter().filter(|name| name.starts_with(&prefix)) {
            let path = directory.join(name);
            if !files::list(node.path(&path))?.is_empty() {
                found.push(path);
            }
        }
    }
    Ok(found)
}

/// Returns the name of a left-out host if an apiserver still listens there.
async fn stray_apiserver(hosts: &Hosts, member: &MemberSpec, port: u16) -> Option<NodeName> {
    let answer = probe(hosts, member.address, port, Duration::from_secs(1)).await;
    (answer == TcpProbeResult::Open).then(|| member.name.clone())
}

async fn apiserver(
    request: &ClusterRestoreRequest,
    member: &MemberSpec,
) -> Result<ObservedApiserver, FileError> {
    let (node, spec) = (request.spec.node(member), &request.spec);
    let mut seen = ObservedApiserver {
        name: member.name.clone(),
        host: node.host.clone(),
        manifest: find_manifest(&node, member, spec)?,
        is_set_aside: false,
        encryption: FoundEncryption::None,
        signers: BTreeMap::new(),
        target: None,
        ready: Err("it has no manifest".to_owned()),
    };
    if matches!(seen.manifest, FoundManifest::None) {
        let aside = node.backups(&request.backup_dir).join(SET_ASIDE);
        seen.manifest = find_manifest_in(&aside, &node, member, spec)?;
        if let FoundManifest::One(manifest) = &mut seen.manifest {
            let name = manifest.path.file_name().unwrap_or_default();
            manifest.path = Path::new(MANIFEST_DIR).join(name);
            manifest.mode = MANIFEST_MODE;
            seen.is_set_aside = true;
        }
    }
    let FoundManifest::One(manifest) = &seen.manifest else {
        return Ok(seen);
    };
    seen.encryption = find_encryption(&node, &manifest.text)?;
    let pod = ComponentPod::parse(Component::Apiserver, manifest.text.as_bytes()).ok();
    seen.signers = signers_of(&node, pod.as_ref())?;
    let mut nodes = identity::reachable(spec, control_plane(spec));
    nodes.push(operator_node());
    let candidates = credential_candidates(
        request.kubeconfig.as_deref(),
        &node,
        &nodes,
        &manifest.settings,
    )?;
    seen.target =
        select_credentials(&spec.hosts, member, &manifest.settings, candidates, &nodes).await;
    seen.ready = match &seen.target {
        None => Err("there is no CA to verify it with".to_owned()),
        Some(target) => match target.access(&spec.hosts, &nodes, spec.hosts.request_timeout()) {
            Ok(access) => ensure_ready(&access).await,
            Err(error) => Err(error.to_string()),
        },
    };
    Ok(seen)
}

/// Returns a member's client URL. A left-out member is assumed to use the scheme and port of the
/// others, if they agree: the cluster file can't say that there is no TLS.
pub(super) fn client_url(
    spec: &ClusterSpec,
    members: &[ObservedMember],
    member: &MemberSpec,
) -> ClientUrl {
    if let Some(seen) = members.iter().find(|seen| seen.name == member.name) {
        return seen.client_url.clone();
    }
    let mut url = spec.client_url(member);
    let others = members.iter().map(|seen| &seen.client_url.0);
    let mut others = others.map(|url| (url.scheme, url.port));
    if let Some(first) = others.next()
        && others.all(|other| other == first)
    {
        (url.0.scheme, url.0.port) = first;
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_sibling_directories_are_ignored() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let data_dir = Path::new("/var/lib/etcd");
        let make = |path: &str| std::fs::create_dir_all(root.path().join(path)).unwrap();
        make("var/lib/etcd/member");
        make("var/lib/etcd.etcdha-before-1");
        make("var/lib/etcd/.etcdha-new-1");
        let seen = data(&node, data_dir, None).unwrap();
        assert_eq!((seen.old_dirs, seen.staged_dirs), (Vec::new(), Vec::new()));
        make("var/lib/etcd.etcdha-before-1/member");
        let seen = data(&node, data_dir, None).unwrap();
        assert_eq!(seen.old_dirs, [Path::new("/var/lib/etcd.etcdha-before-1")]);
    }
}
