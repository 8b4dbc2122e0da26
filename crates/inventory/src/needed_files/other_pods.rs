//! The files of the static pods that are neither kubeadm's nor etcdha's, such as kube-vip.
//!
//! Nothing is known of their programs. So a file counts if the pod mounts it by itself, or if an
//! argument or a variable names it. A mounted directory is never searched, because it may be the host's
//! root, or hold the pod's data.

use std::path::{Path, PathBuf};

use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::{Container, PathInPod, StaticPod, VolumeSource};

use super::{FileKind, Need, NeededFile, NeededFiles};

/// What is below these belongs to the operating system, or changes while the pod runs.
const OF_THE_SYSTEM: [&str; 15] = [
    "/dev",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/certs",
    "/etc/resolv.conf",
    "/etc/ssl/certs",
    "/lib",
    "/proc",
    "/run",
    "/sys",
    "/usr/lib",
    "/usr/share",
    "/var/log",
    "/var/run",
];

/// The endings that show a file to be something that a program reads, and not its data.
const INPUT_ENDINGS: [&str; 11] = [
    "cfg",
    "conf",
    "crt",
    "json",
    "key",
    "kubeconfig",
    "pem",
    "pub",
    "toml",
    "yaml",
    "yml",
];

/// A static pod that is neither kubeadm's nor etcdha's.
#[derive(Clone, Debug)]
pub struct OtherPod {
    pub manifest: PathBuf,
    pub pod: StaticPod,
}

impl OtherPod {
    /// The name under which the list has its files.
    pub fn name(&self) -> &str {
        self.pod.name()
    }

    /// Returns true for the member of another etcd, such as one for events. It has a quorum to keep.
    pub fn runs_etcd(&self) -> bool {
        Program::Etcd.container(&self.pod).is_some()
    }

    /// Returns the name of the program in its first container, and the name of that container. A
    /// restart ends the processes of that one.
    pub fn main_container(&self) -> Option<(&str, &str)> {
        let container = self.pod.containers.first()?;
        let command = container
            .command
            .first()
            .and_then(|it| it.value.rsplit('/').next());
        Some((
            command.unwrap_or(&container.name.value),
            &container.name.value,
        ))
    }

    /// The files on the host that it mounts or names. Some may turn out to be directories.
    pub fn files(&self) -> Vec<NeededFile> {
        let mut files = Vec::new();
        for container in &self.pod.containers {
            let mounts = container.mounts.iter().map(|mount| &mount.mount_path);
            let variables = container.env.iter().filter_map(|it| it.value.as_ref());
            let words = container.command.iter().chain(&container.args);
            let words = words.chain(variables).map(|word| word.value.as_str());
            // A word may be a flag with its value, a list, or a whole script.
            let named = words.flat_map(|word| {
                word.split(|it: char| "=,:;'\"".contains(it) || it.is_whitespace())
            });
            let paths = mounts.map(|path| path.value.as_str()).chain(named);
            files.extend(paths.filter_map(|path| self.file_at(container, path)));
        }
        files
    }

    /// Returns the file on the host that one of its configuration files names.
    pub fn file_named_in(&self, file: &Path, path: &Path) -> Option<PathBuf> {
        if path.is_relative() {
            // Without `..`, files that name each other can't lead to ever new paths.
            let goes_up = path
                .components()
                .any(|it| it == std::path::Component::ParentDir);
            let beside = file.parent()?.join(path).components().collect();
            return (!goes_up).then_some(beside);
        }
        let mut containers = self.pod.containers.iter();
        containers.find_map(|container| Some(self.file_at(container, path.to_str()?)?.path))
    }

    fn file_at(&self, container: &Container, in_pod: &str) -> Option<NeededFile> {
        if !in_pod.starts_with('/') || in_pod.contains(['$', '*']) {
            return None;
        }
        let PathInPod::Host {
            path,
            mount,
            volume,
        } = self.pod.locate(container, in_pod)
        else {
            return None;
        };
        let path = PathBuf::from(path);
        let VolumeSource::HostPath { kind, .. } = &volume.source else {
            return None;
        };
        let path_type = kind.as_ref().map_or("", |it| it.value.as_str());
        let is_mount_point = Path::new(in_pod) == Path::new(&mount.mount_path.value);
        let is_input = INPUT_ENDINGS
            .iter()
            .any(|it| path.extension() == Some(it.as_ref()));
        let is_other_type = is_mount_point
            && mount.sub_path.is_none()
            && !path_type.is_empty()
            && !path_type.starts_with("File");
        let may_be_data = !mount.read_only && !is_input && path_type != "File";
        if is_other_type || may_be_data || OF_THE_SYSTEM.iter().any(|it| path.starts_with(it)) {
            return None;
        }
        let mut file = NeededFile::named_by(path, self.name(), in_pod, FileKind::OfOtherPod);
        // The kubelet does not start a pod without a file of this type.
        if path_type == "File" || (is_input && mount.read_only && path_type != "FileOrCreate") {
            file.usage.need = Need::Presence;
        }
        Some(file)
    }
}

impl NeededFiles {
    pub fn add_other_pod(&mut self, pod: &OtherPod) {
        self.files.extend(pod.files());
    }
}
