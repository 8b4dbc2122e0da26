//! What a host has of the packages, and what is in use there.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use etcdha_model::NodeName;

/// Where most files go, and where containerd keeps images.
pub const PACKAGE_PLACES: [&str; 2] = ["/usr", "/var/lib/containerd"];

/// The facts about a host.
#[derive(Clone, Debug)]
pub struct PackageHost {
    pub name: NodeName,
    /// True if it has joined a cluster, or its kubelet runs. Then it keeps its kubelet and kubeadm.
    pub is_in_use: bool,
    pub architecture: &'static str,
    /// The SHA-256 and the permission bits of what is at the packages' paths.
    pub files: BTreeMap<PathBuf, (String, u32)>,
    /// Other programs that would be run in the place of the packages' own.
    pub shadowing: Vec<PathBuf>,
    /// The directories of the packages' files that are on read-only file systems.
    pub read_only: Vec<PathBuf>,
    pub runtime: Runtime,
    /// The `UnitFileState` of the units that exist, such as `enabled`.
    pub units: BTreeMap<&'static str, String>,
    /// Free bytes at each of [`PACKAGE_PLACES`].
    pub free: [u64; 2],
    /// True if these are on one file system.
    pub shares_space: bool,
}

/// A host's container runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Runtime {
    /// None runs, and containerd is not installed.
    Missing,
    /// containerd is installed, and none runs.
    Stopped,
    /// containerd runs, with these images.
    Running(BTreeSet<String>),
    /// One runs that `ctr` can't import into.
    Other(&'static str),
}

pub const KUBELET_UNIT: &str = "kubelet.service";
pub const RUNTIME_UNIT: &str = "containerd.service";
