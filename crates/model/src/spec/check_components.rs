//! Validates the flags, volumes and files of the components of the control plane.

use std::path::{Component, Path};

use super::check::{check_args, is_label};
use super::cluster::ClusterSpec;
use super::components::{ComponentSpec, ExtraVolume};
use super::diagnostic::Diagnostic;

/// The flags of the controller manager and the scheduler that several masters depend on.
const MANAGED_FLAGS: [(&str, &str); 5] = [
    ("kubeconfig", "kubeadm"),
    ("leader-elect", "kubeadm"),
    ("cluster-cidr", "networking.podSubnet"),
    ("cluster-name", "name"),
    ("service-cluster-ip-range", "networking.serviceSubnet"),
];

/// The volumes that kubeadm gives the pods.
const KUBEADM_VOLUMES: [&str; 3] = ["ca-certs", "k8s-certs", "kubeconfig"];

const PATH_TYPES: [&str; 7] = [
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
    "CharDevice",
    "BlockDevice",
];

pub(super) fn check(spec: &ClusterSpec, found: &mut Vec<Diagnostic>) {
    for (section, component) in [
        ("controllerManager", &spec.controller_manager),
        ("scheduler", &spec.scheduler),
    ] {
        found.extend(check_args(
            (section, "such as profiling"),
            &component.extra_args,
            &MANAGED_FLAGS,
        ));
    }
    let mut files = Vec::new();
    for (section, component) in spec.components() {
        for (index, volume) in component.extra_volumes.iter().enumerate() {
            let entry = format!("{section}.extraVolumes[{index}]");
            check_volume(&entry, volume, &component.extra_volumes[..index], found);
        }
        check_files(section, &component, &mut files, found);
    }
}

fn check_volume(
    entry: &str,
    volume: &ExtraVolume,
    earlier: &[ExtraVolume],
    found: &mut Vec<Diagnostic>,
) {
    let error = |key: &str, what: String| {
        let path = format!("{entry}.{key}");
        Diagnostic::error(&path, format!("{path}: {what}"))
    };
    let name = &volume.name;
    if !is_label(name) {
        found.push(
            error("name", format!("{name:?} is not the name of a volume"))
                .expected("lowercase letters, digits and dashes"),
        );
    } else if KUBEADM_VOLUMES.contains(&name.as_str())
        || earlier.iter().any(|other| other.name == *name)
    {
        found.push(
            error("name", format!("the pod has a volume {name} already"))
                .fix("choose another name"),
        );
    }
    for (key, path) in [
        ("hostPath", &volume.host_path),
        ("mountPath", &volume.mount_path),
    ] {
        if !is_plain_path(Path::new(path)) {
            found
                .push(error(key, format!("{path:?} is not an absolute path")).expected(PLAIN_PATH));
        }
    }
    if earlier
        .iter()
        .any(|other| Path::new(&other.mount_path) == Path::new(&volume.mount_path))
    {
        found.push(
            error(
                "mountPath",
                format!("{} is mounted twice", volume.mount_path),
            )
            .fix("remove one of the two entries"),
        );
    }
    if let Some(kind) = volume
        .path_type
        .as_deref()
        .filter(|kind| !PATH_TYPES.contains(kind))
    {
        found.push(
            error("pathType", format!("{kind:?} is not a type of path"))
                .expected(PATH_TYPES.join(", ")),
        );
    }
}

/// `taken` has the paths of the earlier components' files. A file has one owner, because a failed
/// restart puts its old contents back.
fn check_files(
    section: &str,
    component: &ComponentSpec,
    taken: &mut Vec<std::path::PathBuf>,
    found: &mut Vec<Diagnostic>,
) {
    for (index, file) in component.files.iter().enumerate() {
        let key = format!("{section}.files[{index}].path");
        let error =
            |what: &str| Diagnostic::error(&key, format!("{key}: {} {what}", file.path.display()));
        if !is_plain_path(&file.path) || file.path.file_name().is_none() {
            found.push(error("is not the absolute path of a file").expected(PLAIN_PATH));
        } else if file.path.starts_with("/etc/kubernetes/manifests") {
            found.push(error("would be started as a static pod").fix("choose another directory"));
        } else if taken.contains(&file.path) {
            found.push(error("is declared twice").fix("give each component a copy of its own"));
        }
        taken.push(file.path.clone());
    }
}

const PLAIN_PATH: &str = "a path that begins with / and has no ..";

fn is_plain_path(path: &Path) -> bool {
    path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
}
