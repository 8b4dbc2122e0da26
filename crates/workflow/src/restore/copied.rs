//! Reads what stands in for the files of a backup: the snapshot's own objects, the operator's copy of the
//! keys, and what the first host has. The planner of the same name puts them together.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_formats::copied_files::CopiedFiles;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::StoredControlPlane;
use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::stat::{self, FileKind};
use etcdha_host::{HostPath, kubeadm};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::kubeadm::{NewMaster, UserConfig};
use etcdha_model::{MemberSpec, file_text};
use etcdha_planner::commands::apply::first_master::first_master;
use etcdha_planner::commands::apply::preflight::check_programs;
use etcdha_planner::commands::restore::copied::{
    Assembled, LostCluster, Manifests, Supplied, for_etcd, for_masters, has_keys, paths_on_host,
};
use etcdha_planner::commands::restore::rebuild::{Lost, readable};
use zeroize::Zeroizing;

use crate::apply::newcomers::UNUSED_SOCKET;
use crate::hosts::ca_location::{ca_files, locate};
use crate::{Cluster, ObserveError, Refusal};

/// What a snapshot says of its masters.
#[derive(Clone, Debug)]
pub struct Described {
    stored: StoredControlPlane,
    pub cluster: LostCluster,
}

impl Described {
    /// # Errors
    /// The snapshot is damaged, or has no cluster of kubeadm.
    pub fn read(name: &Path, snapshot: &File) -> Result<Self, Refusal> {
        let stored = Image::open(snapshot).map_err(Into::into);
        let stored = stored.and_then(|image| StoredControlPlane::read(&image));
        let stored = readable(name, stored.map_err(|error| error.to_string()))?;
        let cluster = LostCluster::of(&stored)?;
        Ok(Self { stored, cluster })
    }
}

/// Reads a directory or an archive with keys on this machine. Returns `None` for anything else, such as a
/// backup.
///
/// # Errors
/// It can't be read, is damaged, or is too large.
pub fn read_copy(path: &Path) -> Result<Option<CopiedFiles>, FileError> {
    let place = HostPath::from(path);
    match stat::at(&place)?.map(|found| found.kind) {
        Some(FileKind::Dir) => read_directory(&place),
        Some(FileKind::File) => {
            let copy = CopiedFiles::read_archive(files::open_regular(&place)?);
            let copy = copy.map_err(|error| place.error("read the archive", error))?;
            Ok(copy.filter(|copy| has_keys(copy.iter().map(|(path, _)| path))))
        }
        _ => Ok(None),
    }
}

fn read_directory(top: &HostPath) -> Result<Option<CopiedFiles>, FileError> {
    let (mut pending, mut paths, mut count) = (vec![PathBuf::new()], Vec::new(), 0);
    while let Some(directory) = pending.pop() {
        let names = files::list(top.join(&directory))?;
        let has_backups = names.iter().any(|name| name.ends_with(FILES_SUFFIX));
        if has_backups && count == 0 {
            return Ok(None);
        }
        count += names.len();
        if count > CopiedFiles::MAX_ENTRIES {
            let why = io::Error::other("it has too many files; name the directory with the keys");
            return Err(top.error("search", why));
        }
        for path in names.iter().map(|name| directory.join(name)) {
            // A link to a directory could lead in a circle.
            match stat::link_at(top.join(&path))?.map(|found| found.kind) {
                Some(FileKind::Dir) => pending.push(path),
                _ => paths.push(path),
            }
        }
    }
    if !has_keys(paths.iter().map(PathBuf::as_path)) {
        return Ok(None);
    }
    // The directory's own name helps to tell what it is a copy of.
    let name = Path::new(top.file_name().unwrap_or_default());
    read_files(paths.iter().map(|path| (name.join(path), top.join(path)))).map(Some)
}

/// Reads those of the files that are there and small, each under the name that comes with it.
fn read_files(all: impl Iterator<Item = (PathBuf, HostPath)>) -> Result<CopiedFiles, FileError> {
    let mut copy = CopiedFiles::default();
    for (name, path) in all {
        let found = stat::at(&path)?.filter(|it| it.kind == FileKind::File);
        if let Some(found) = found.filter(|it| it.size <= CopiedFiles::MAX_FILE_BYTES) {
            let added = copy.add(&name, found.mode, Zeroizing::new(files::read(&path)?));
            added.map_err(|error| path.error("read", error))?;
        }
    }
    Ok(copy)
}

/// Returns true if a rebuild goes on with the CA for etcd that the cluster file leads to.
pub fn has_etcd_ca(spec: &Cluster, lost: &Lost) -> bool {
    // A directory pki here is the operator's copy of a master's, and kubeadm needs that CA on the masters.
    let is_meant = spec.pki.ca.is_some() || spec.control_planes().next().is_none();
    let is_there = || {
        locate(spec, ca_files(&spec.pki))
            .iter()
            .all(|it| it.has_content)
    };
    lost.keeps_data() || (is_meant && is_there())
}

/// Returns the files for the rebuild of a cluster, which has masters if it is `described`.
///
/// # Errors
/// The first host can't be read, or the planner refuses what was found.
pub fn assemble(
    spec: &Cluster,
    lost: &Lost,
    described: Option<&Described>,
    copy: Option<(&str, &CopiedFiles)>,
    allows_new_keys: bool,
) -> Result<Assembled, ObserveError> {
    let first = match spec.etcd_members().next() {
        Some(member) if described.is_none() => member,
        _ => first_master(spec)?,
    };
    let node = spec.node(first);
    let mut manifests = Manifests::new();
    if let Some(Described { stored, cluster }) = described {
        manifests = cluster.manifests(stored, copy.map(|(_, copy)| copy));
        render_lacking(&mut manifests, cluster, first, &node)?;
    }
    let paths = paths_on_host(spec, &manifests).into_iter();
    let on_host = read_files(paths.map(|path| (path.clone(), node.path(path))))?;
    let supplied = Supplied {
        copy,
        host: (&first.name, &on_host),
        has_etcd_ca: has_etcd_ca(spec, lost),
        allows_new_keys,
        is_continued: lost.marker.is_some(),
    };
    Ok(match described {
        Some(it) => for_masters(spec, (&it.stored, &it.cluster), &manifests, &supplied)?,
        None => for_etcd(spec, &supplied)?,
    })
}

/// A kubelet may take a minute to mirror a pod, so the snapshot of a new master can lack it. kubeadm on
/// the first host then says what it would have written for that master.
fn render_lacking(
    manifests: &mut Manifests,
    lost: &LostCluster,
    first: &MemberSpec,
    node: &Node,
) -> Result<(), ObserveError> {
    let mut components = Component::ALL.iter();
    if components.all(|it| manifests.contains_key(it.name())) {
        return Ok(());
    }
    let installed = kubeadm::versions(&node.host)?;
    check_programs(first, installed, lost.config.version().as_ref())?;
    let config = lost.config.for_rendering(&NewMaster {
        user: &UserConfig::default(),
        api: lost.api,
        name: lost.model.name.as_str(),
        apiserver: SocketAddr::new(lost.model.address, lost.spec.apiserver.port),
        cri_socket: Some(UNUSED_SOCKET),
    });
    let paths = Component::ALL.map(Component::manifest);
    let rendered = kubeadm::render_control_plane(&node.host, "kubeadm", &config, &paths)?;
    for (component, bytes) in Component::ALL.into_iter().zip(rendered) {
        let name = component.name().to_owned();
        manifests.entry(name).or_insert_with(|| file_text(&bytes));
    }
    Ok(())
}
