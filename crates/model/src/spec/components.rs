//! The flags, volumes and files of the apiserver, the controller manager and the scheduler.

use std::path::PathBuf;

use serde::Serialize;

use super::etcd::ExtraArg;

/// What a component of the control plane has besides kubeadm's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct ComponentSpec {
    /// More flags, in order; one of the same name overrides kubeadm's.
    pub extra_args: Vec<ExtraArg>,
    /// Paths of each master that its pod mounts.
    pub extra_volumes: Vec<ExtraVolume>,
    /// Files that are copied to each master. It restarts when one of them changes.
    pub files: Vec<ComponentFile>,
}

impl ComponentSpec {
    /// Returns true if nothing is declared.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the values that are declared for a flag, in their order.
    pub fn values_of(&self, flag: &str) -> Vec<&str> {
        let declared = self.extra_args.iter().filter(|arg| arg.name == flag);
        declared.map(|arg| arg.value.as_str()).collect()
    }
}

/// A path of the host in a pod. The keys are those of kubeadm's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ExtraVolume {
    /// The volume's name in the pod.
    pub name: String,
    /// The file or directory on the host.
    pub host_path: String,
    /// Its path in the container.
    pub mount_path: String,
    /// Whether the container is kept from writing to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// The `hostPath.type` of Kubernetes, such as `File` or `DirectoryOrCreate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path_type: Option<String>,
}

/// A file that each master gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ComponentFile {
    /// Its path on the masters. Only root can read it there.
    pub path: PathBuf,
    /// The file to copy. Relative to the cluster file.
    pub from: PathBuf,
}
