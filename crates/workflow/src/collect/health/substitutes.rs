//! Finds earlier versions of a node's files: the kubelets' configuration and the mirror pods in etcd's
//! database, and the manifests from before an upgrade. They replace what is lost, and show what was edited.

use std::cell::LazyCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use etcdha_formats::snapshot::StoredKubernetes;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::backup_files::{KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG};
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::needed_files::NeededFile;
use etcdha_inventory::programs::{NodeHealth, Substitute};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::patch::patch;
use etcdha_model::file_text;
use etcdha_steps::{FileExpectation, WriteFile};

use super::Subject;
use crate::hosts::static_pods::StaticPods;
use crate::hosts::stored_kubernetes;

/// `kubeadm upgrade` moves the manifests into a folder here, whose name ends with the time.
const UPGRADES: &str = "/etc/kubernetes/tmp";
const OF_MANIFESTS: &str = "kubeadm-backup-manifests-";

/// A manifest that was written within this time of that folder is still as the upgrade has left it.
const UPGRADE: Duration = Duration::from_secs(15 * 60);

/// `health` has the node's files and the results of its requests already.
pub(super) fn add(subject: &Subject<'_>, health: &mut NodeHealth) -> Result<(), FileError> {
    // This reads the whole database, which a sound node is spared.
    let stored = LazyCell::new(|| stored_kubernetes::read(subject.spec).unwrap_or_default());
    let is_damaged = |it: &NeededFile| it.path == Path::new(KUBELET_CONFIG) && it.damage.is_some();
    if health.files.iter().any(is_damaged) {
        let made = kubelet_config(&subject.node, &stored)?;
        health.substitutes.extend(made);
    }
    if subject.member.is_worker() {
        return Ok(());
    }
    // While an apiserver works, the kubelet replaces or deletes the mirror of a changed manifest.
    if health.apiservers.is_empty() || health.requests.iter().any(|it| it.result.is_err()) {
        add_mirrored(subject, &stored, health)?;
    }
    health.substitutes.extend(manifests(&subject.node)?);
    Ok(())
}

fn add_mirrored(
    subject: &Subject<'_>,
    stored: &StoredKubernetes,
    health: &mut NodeHealth,
) -> Result<(), FileError> {
    let mut own = stored
        .nodes
        .iter()
        .filter(|it| is_node_of(subject.member, it));
    let Some(mirrors) = own.find_map(|it| stored.manifests.get(&it.name)) else {
        return Ok(());
    };
    let present = StaticPods::read(&subject.node)?;
    for component in Component::ALL {
        let Some(text) = mirrors.get(component.name()) else {
            continue;
        };
        let Ok(mirrored) = ComponentPod::parse(component, text.as_bytes()) else {
            continue;
        };
        if let Some(pod) = present.component(component) {
            let changes = Some(pod.changes_since(&mirrored)).filter(|it| !it.is_empty());
            health
                .edits
                .extend(changes.map(|it| (component.name().to_owned(), it)));
        } else {
            let (path, source) = (component.manifest(), "etcd's database".to_owned());
            let made = substitute(&subject.node, path.as_ref(), source, text.clone())?;
            health.substitutes.push(made);
        }
    }
    Ok(())
}

fn substitute(
    node: &Node,
    path: &Path,
    source: String,
    text: String,
) -> Result<Substitute, FileError> {
    let present = node.read(path)?;
    let write = WriteFile {
        what: format!("{} from {source}", path.display()),
        path: path.to_owned(),
        mode: 0o600,
        contents: text.into(),
        expect: present.map_or(FileExpectation::Absent, |it| FileExpectation::of(&it)),
        starts: None,
    };
    Ok(Substitute {
        path: path.to_owned(),
        source,
        flags: Vec::new(),
        write: Some(write),
    })
}

fn kubelet_config(node: &Node, stored: &StoredKubernetes) -> Result<Option<Substitute>, FileError> {
    let shared = stored.kubelet_config.as_deref();
    let Some(Ok(mut config)) = shared.map(KubeletConfiguration::parse) else {
        return Ok(None);
    };
    // Newer releases of kubeadm keep the runtime's socket in a file of its own, and merge the two.
    let own = node
        .read(Path::new(KUBELET_INSTANCE_CONFIG))?
        .unwrap_or_default();
    if let Ok(own) = KubeletConfiguration::parse(&file_text(&own)) {
        config.fields.extend(own.fields);
    }
    let source = "the ConfigMap kubelet-config".to_owned();
    substitute(node, Path::new(KUBELET_CONFIG), source, config.render()).map(Some)
}

pub(super) fn manifests(node: &Node) -> Result<Vec<Substitute>, FileError> {
    let folders = files::list(node.path(UPGRADES))?.into_iter();
    let Some(newest) = folders.filter(|it| it.starts_with(OF_MANIFESTS)).max() else {
        return Ok(Vec::new());
    };
    let folder = Path::new(UPGRADES).join(newest);
    let read = |component: Component, path: PathBuf| {
        let bytes = node.read(&path)?.unwrap_or_default();
        let pod = ComponentPod::parse(component, &bytes).ok();
        Ok::<_, FileError>(pod.map(|pod| (pod, file_text(&bytes))))
    };
    let mut present = Vec::new();
    for component in Component::ALL {
        present.push(read(component, component.manifest().into())?);
    }
    let mut found = Vec::new();
    for (component, now) in Component::ALL.into_iter().zip(&present) {
        let (path, kept) = (
            PathBuf::from(component.manifest()),
            folder.join(format!("{}.yaml", component.name())),
        );
        let Some((previous, previous_text)) = read(component, kept.clone())? else {
            continue;
        };
        let (flags, text) = match now {
            Some((pod, text)) if is_from_upgrade(node, &path, &folder)? => {
                let exists = |file: &Path| stat::is_file(node.path(file)).unwrap_or(false);
                let (flags, edits) = pod.dropped_since(&previous, exists);
                let text = patch(text, &edits).ok().filter(|_| !flags.is_empty());
                (flags, text)
            }
            Some(_) => continue,
            None => {
                let mut others = present.iter().flatten();
                let edit = others.find_map(|(other, _)| previous.with_release_of(other));
                (
                    Vec::new(),
                    edit.and_then(|it| patch(&previous_text, &[it]).ok()),
                )
            }
        };
        if let Some(text) = text {
            let made = substitute(node, &path, kept.display().to_string(), text)?;
            found.push(Substitute { flags, ..made });
        }
    }
    Ok(found)
}

/// A flag that a person has taken out since the upgrade is meant to be gone.
fn is_from_upgrade(node: &Node, manifest: &Path, folder: &Path) -> Result<bool, FileError> {
    let modified = |path| {
        Ok::<Option<SystemTime>, FileError>(stat::at(node.path(path))?.and_then(|it| it.modified))
    };
    let times = modified(manifest)?.zip(modified(folder)?);
    Ok(times.is_some_and(|(written, upgraded)| written <= upgraded + UPGRADE))
}
