//! Finds out what hosts have of the packages, and what is in use there.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_formats::packages::{ELF_HEADER_BYTES, Index, PackageFile, architecture};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{Host, containerd, kubeadm, parallel_map, program, stat, systemd};
use etcdha_inventory::node_setup::{
    KUBELET_UNIT, PACKAGE_PLACES, PackageHost, RUNTIME_UNIT, Runtime,
};
use etcdha_model::{MemberSpec, RefusalId};
use etcdha_steps::KUBELET_CONF;

use super::Packages;
use crate::hosts::identity;
use crate::node::check::host_roles;
use crate::{Cluster, ObserveError, Refusal};

/// A kubelet without a configuration is started again and again, and exits sooner than this.
const KUBELET_SECONDS: u64 = 10;

/// Observes those of the members that run pods, in parallel.
///
/// # Errors
/// A host can't be read or is not the member's; refusals `host-files-only` and `packages-unfit`.
pub fn observe<'m>(
    packages: &Packages,
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<Vec<PackageHost>, ObserveError> {
    let members = members.into_iter().filter(|it| host_roles(spec, it).pods);
    let members: Vec<_> = members.collect();
    identity::ensure(spec, members.iter().copied())?;
    let observed = parallel_map(members, |it| observe_host(&packages.index, &spec.node(it)));
    observed.into_iter().collect()
}

fn observe_host(index: &Index, node: &Node) -> Result<PackageHost, ObserveError> {
    let (name, host) = (&node.name, &node.host);
    if !host.can_run() {
        let what = format!("{name}: only its files are available here, so nothing can be started");
        let fix = "run this on that host, or set ssh: in the cluster file";
        return Err(Refusal::new(RefusalId::HostFilesOnly, what, fix).into());
    }
    if !systemd::is_controllable(host)? {
        let what = format!("{name} does not run systemd, or etcdha is not root there");
        let fix = "run etcdha as root; without systemd, install Kubernetes there yourself";
        return Err(Refusal::new(RefusalId::PackagesUnfit, what, fix).into());
    }
    let (mut files, mut units, mut shadowing) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for file in &index.files {
        let found = program::digest(node.path(&file.path))?.zip(node.mode(&file.path)?);
        files.extend(found.map(|found| (file.path.clone(), found)));
    }
    for unit in [KUBELET_UNIT, RUNTIME_UNIT] {
        let state = systemd::property(host, unit, "UnitFileState")?.pop();
        units.extend(state.map(|state| (unit, state)));
    }
    for name in ["kubeadm", "kubelet", "containerd"] {
        if let Some(file) = index.file(name) {
            shadowing.extend(shadow_of(node, name, file)?);
        }
    }
    let ages = node.processes("kubelet")?.into_iter();
    let age = ages.filter_map(|process| process.age_seconds).max();
    let device = |path| Ok::<_, FileError>(stat::at(node.path(path))?.map(|it| it.device));
    let [programs, images] = PACKAGE_PLACES.map(|path| node.free_bytes(Path::new(path)));
    Ok(PackageHost {
        name: name.clone(),
        is_in_use: stat::exists(node.path(KUBELET_CONF))? || age > Some(KUBELET_SECONDS),
        architecture: architecture_of(host)?,
        files,
        shadowing,
        read_only: read_only_directories(index, node)?,
        runtime: runtime(node)?,
        units,
        free: [programs?, images?],
        shares_space: device(PACKAGE_PLACES[0])?
            == device(PACKAGE_PLACES[1])?.or(device("/var/lib")?),
    })
}

fn read_only_directories(index: &Index, node: &Node) -> Result<Vec<PathBuf>, FileError> {
    let directories = index.files.iter().filter_map(|file| file.path.parent());
    let mut found = Vec::new();
    for directory in directories.collect::<BTreeSet<_>>() {
        if node.is_read_only(directory)? {
            found.push(directory.to_owned());
        }
    }
    Ok(found)
}

/// The running etcdha is known to be built for the host's processor.
pub(super) fn architecture_of(host: &Host) -> Result<&'static str, FileError> {
    let header = files::read_part(host.path(program::RUNNING), 0, ELF_HEADER_BYTES)?;
    Ok(architecture(&header).unwrap_or("another architecture"))
}

/// Finds a different program of the same name that comes earlier in the search path.
fn shadow_of(node: &Node, name: &str, file: &PackageFile) -> Result<Option<PathBuf>, FileError> {
    for path in kubeadm::search_path(name).take_while(|path| *path != file.path) {
        let is_different = program::digest(node.path(&path))?.is_some_and(|it| it != file.sha256);
        if is_different && node.follow(&path)? != node.follow(&file.path)? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn runtime(node: &Node) -> Result<Runtime, FileError> {
    let has = |program| kubeadm::find(&node.host, program).map(|found| found.is_some());
    Ok(if node.runs("crio")? {
        Runtime::Other("CRI-O")
    } else if node.runs("cri-dockerd")? {
        Runtime::Other("cri-dockerd")
    } else if !node.runs("containerd")? {
        if has("containerd")? && has("ctr")? {
            Runtime::Stopped
        } else {
            Runtime::Missing
        }
    } else if has("ctr")? {
        Runtime::Running(containerd::images(&node.host)?)
    } else {
        Runtime::Other("a containerd without ctr")
    })
}
