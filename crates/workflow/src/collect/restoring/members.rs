//! Reads what starts each member, and the data that a restore would replace.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_engine::{client_writes, v2_keys};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::staged_dir::is_same_mount;
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_inventory::restoring::{ObservedData, ObservedMember};
use etcdha_inventory::supervisor::{FoundEtcd, MemberSupervisor};
use etcdha_model::MemberSpec;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::commands::restore::cluster::LastWrites;
use etcdha_planner::commands::restore::cluster::urls::{certificate_file, client_url};
use etcdha_planner::commands::restore::member::RequestedOwner;
use etcdha_planner::loss::data::SIBLING_INFIX;
use etcdha_steps::MARK;

use crate::Cluster;
use crate::hosts::etcd_setup::{pod as etcd_pod, unit as etcd_unit};
use crate::hosts::identity;
use crate::snapshot::restore::{observe_dir, owner, writer_on};

pub(super) fn observed_member(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<ObservedMember, FileError> {
    let node = spec.node(member);
    let mut seen = ObservedMember {
        name: member.name.clone(),
        root: node.host.root().shown(),
        supervisor: None,
        client_url: spec.client_url(member),
        data: None,
        owner: Err("such host".to_owned()),
        writer: writer_on(&node.host),
        mark: None,
    };
    if !stat::is_dir(node.host.root())? {
        return Ok(seen);
    }
    let mark = node.read(&node.backups(backup_dir).join(MARK))?;
    seen.mark = mark.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let located = locate(spec, member, backup_dir)?;
    if let Some(url) = client_url(
        member,
        &located.supervisor,
        &certified_addresses(&node, &located.supervisor),
    ) {
        seen.client_url = url;
    }
    seen.supervisor = Some(located.supervisor);
    if let Some(data_dir) = located.data_dir {
        let data = data(&node, &data_dir, located.wal_dir.as_deref())?;
        seen.owner = owner(&node, &located.owner, &data.data_dir)?;
        seen.data = Some(data);
    }
    Ok(seen)
}

/// A member's supervisor and data directories.
struct Located {
    supervisor: MemberSupervisor,
    data_dir: Option<PathBuf>,
    wal_dir: Option<PathBuf>,
    owner: RequestedOwner,
}

fn locate(spec: &Cluster, member: &MemberSpec, backup_dir: &Path) -> Result<Located, FileError> {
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
    let data_dir = observe_dir(node, data_dir)?;
    let wal_dir = wal_dir.map(|path| observe_dir(node, path)).transpose()?;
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

/// Returns the addresses in the certificate that a member serves, as far as that can be read.
fn certified_addresses(node: &Node, supervisor: &MemberSupervisor) -> Vec<IpAddr> {
    let pem = certificate_file(supervisor).and_then(|path| node.read(path).ok()?);
    let certificate = first_certificate(&pem.unwrap_or_default());
    certificate.map_or_else(
        |_| Vec::new(),
        |it| it.extensions.names.ip.into_iter().collect(),
    )
}

/// Reads the last writes, for a caller that is about to build the snapshot from these members'
/// disks.
pub fn last_writes(spec: &Cluster, backup_dir: &Path) -> LastWrites {
    let nodes = identity::reachable(spec, spec.etcd_members());
    let found = parallel_map(&nodes, |node| {
        let located = locate(spec, spec.member(&node.name)?, backup_dir).ok()?;
        let in_data = located.data_dir.map(|path| path.join("member/wal"));
        let log = located.wal_dir.or(in_data)?;
        node.log_identity(&log).ok()??;
        Some((node.name.clone(), client_writes(node, &log).ok()?.last))
    });
    found.into_iter().flatten().collect()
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
