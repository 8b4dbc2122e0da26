//! Configuration of a test host.
//!
//! Invariant: the directories in which etcdha and etcd write are always private to the host.

use std::path::PathBuf;

/// The directories that are private on every host.
const PRIVATE_DIRECTORIES: [&str; 6] = [
    "/etc/kubernetes",
    "/var/lib/containerd",
    "/var/lib/etcd",
    "/var/lib/etcdha",
    "/var/lib/kubelet",
    "/var/log",
];

/// Configuration of a host.
#[derive(Debug, Clone, Hash)]
pub struct HostConfig {
    pub(crate) name: String,
    /// Mount point below the root, and size in bytes, of the host's own disk.
    pub(super) disk: Option<(&'static str, u64)>,
    pub(super) directories: Vec<PathBuf>,
    pub(super) has_systemd: bool,
    pub(super) has_kubelet: bool,
}

impl HostConfig {
    /// Describes a host with the machine's disk under /var/lib/etcd.
    pub fn named(name: &str) -> HostConfig {
        HostConfig {
            name: name.to_owned(),
            disk: None,
            directories: PRIVATE_DIRECTORIES.map(PathBuf::from).to_vec(),
            has_systemd: false,
            has_kubelet: false,
        }
    }

    /// Describes a host like a user's: Debian with systemd, sshd, sudo, containerd and the kubelet,
    /// ready for `kubeadm init` or `kubeadm join`. It sees none of the machine's files, and all of
    /// its own are below [`Host::root`](super::Host::root).
    pub fn systemd(name: &str) -> HostConfig {
        HostConfig {
            has_kubelet: true,
            ..Self::workstation(name)
        }
    }

    /// The same without containerd and the kubelet: for an [`Operator`](crate::Operator), or for
    /// etcd as a service.
    pub fn workstation(name: &str) -> HostConfig {
        HostConfig {
            directories: Vec::new(),
            has_systemd: true,
            ..Self::named(name)
        }
    }

    /// Puts /var/lib/etcd on a separate disk of this size, which tests can fill. etcd preallocates
    /// 64 MiB for each of the first two segments of its write-ahead log.
    #[must_use]
    pub fn disk(mut self, bytes: u64) -> HostConfig {
        self.disk = Some(("var/lib/etcd", bytes));
        self
    }

    /// The same for all private directories of a host without systemd.
    #[must_use]
    pub fn root_disk(mut self, bytes: u64) -> HostConfig {
        self.disk = Some(("", bytes));
        self
    }

    /// Makes one more directory private to the host, such as /srv.
    #[must_use]
    pub fn private(mut self, directory: impl Into<PathBuf>) -> HostConfig {
        self.directories.push(directory.into());
        self
    }
}
