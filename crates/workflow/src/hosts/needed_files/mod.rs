//! Reads the one list of a node's files from its manifests, its units and their configuration.
//!
//! `doctor`, backups, renewals, rotations, a new master and `restore` all start from [`read`]. It does
//! not say whether a file exists: each of them looks at those that it is about.

mod references;
mod shared;

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::{FoundService, Node, find_service};
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::needed_files::NeededFiles;
use etcdha_inventory::needed_files::kubelet::KubeletSettings;
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::file_text;

use super::static_pods::StaticPods;

pub(crate) use references::is_small_file;
pub(crate) use shared::{files_below, shared_files};

/// The files of a node, and what they were derived from.
#[derive(Default)]
pub(crate) struct NodeFiles {
    pub(crate) list: NeededFiles,
    pub(crate) pods: StaticPods,
    pub(crate) kubelet: Option<FoundService>,
}

/// Lists the files of a node with this member. `certificates_dir` is used if no manifest names one.
pub(crate) fn read(
    node: &Node,
    member: Option<&EtcdSetup>,
    certificates_dir: &Path,
) -> Result<NodeFiles, FileError> {
    let pods = StaticPods::read(node)?;
    let named_dir = pods
        .components
        .iter()
        .find_map(ComponentPod::certificates_dir);
    let mut list = NeededFiles::new(named_dir.unwrap_or_else(|| certificates_dir.to_owned()));
    if let Some(setup) = member {
        list.add_member(setup);
    }
    for component in Component::ALL {
        match pods.component(component) {
            Some(pod) => list.add_component(pod),
            None => list.add_unknown_component(component, pods.of_other_form.get(&component)),
        }
    }
    list.add_administrators();

    let kubelet = find_service(node, Path::new("kubelet.service"))?;
    let service = kubelet
        .as_ref()
        .map(|it| it.service.clone())
        .unwrap_or_default();
    let mut settings = KubeletSettings::of(&service);
    if let Some(bytes) = node.read(&settings.config_path())? {
        settings.configuration =
            KubeletConfiguration::parse(&file_text(&bytes)).unwrap_or_default();
    }
    list.add_kubelet(&settings);

    let is_member = |manifest: &Path| member.is_some_and(|it| it.path == manifest);
    for pod in pods.others.iter().filter(|it| !is_member(&it.manifest)) {
        list.add_other_pod(pod);
    }
    references::add(node, &pods, &mut list)?;
    list.find_moved(|path| stat::exists(node.path(path)))?;
    for (usual, path) in &list.moved {
        let (usual, path) = (usual.display(), path.display());
        tracing::debug!(node = %node.name, %usual, %path, "a file is not where kubeadm keeps it");
    }
    Ok(NodeFiles {
        list,
        pods,
        kubelet,
    })
}
