//! A small stand-in for the kubelet, for tests that need many hosts quickly.
//!
//! It matches the real one wherever etcdha can tell the difference: it reads every file in the
//! manifest directory whose name does not start with a dot; a pod sees its mounts and nothing else
//! of the host; a changed manifest stops the old pod before it starts the new one, or concurrently,
//! as kubelets before 1.22 do ([`KubeletConfig::overlapping`]); probes, crash back-off and pod UIDs
//! follow the same rules. If a pod uses an unsupported feature, that is logged and the pod is not
//! started: HTTPS and exec probes, init containers, volumes other than `hostPath` and `emptyDir`,
//! `valueFrom`. When the stand-in is killed, its containers keep running, as real ones do, but a
//! second stand-in does not adopt them: kill the whole host instead.
//!
//! Invariant: at most one process per container, and never two pods with one name unless
//! configured.

mod backoff;
mod container;
mod images;
mod in_place;
mod libraries;
mod pod;
mod probe;
mod rootfs;
mod run;
mod source;
mod status;
mod traces;
mod worker;

use std::path::{Path, PathBuf};

pub use in_place::{idle, run_in_place};
pub(crate) use rootfs::enter as enter_container;
pub(crate) use run::restart_request;
pub use run::{Options, run};
pub use status::{ContainerStatus, PodStatus, Refused, Status};

/// How the stand-in of a host is started.
#[derive(Debug, Clone, Default)]
pub struct KubeletConfig {
    programs: Vec<(String, PathBuf)>,
    overlapping: bool,
    without_apiserver: bool,
    restart_old_containers: bool,
}

impl KubeletConfig {
    /// Describes a stand-in whose images hold no program yet.
    pub fn new() -> KubeletConfig {
        KubeletConfig::default()
    }

    /// Puts a program of the machine into every container, under `/usr/local/bin`. A name such as
    /// `etcd:3.5.16-0` replaces the program `etcd` in the image of that name.
    #[must_use]
    pub fn program(mut self, name: &str, path: &Path) -> KubeletConfig {
        self.programs.push((name.to_owned(), path.to_owned()));
        self
    }

    /// Starts a changed pod immediately, while the old one is still terminating, as kubelets before
    /// 1.22 do: a server then finds its ports in use, crashes, and may have to back off.
    #[must_use]
    pub fn overlapping(mut self) -> KubeletConfig {
        self.overlapping = true;
        self
    }

    /// Behaves as a kubelet that has a kubeconfig and has reached no apiserver since it started: it
    /// neither stops nor restarts a pod whose manifest has gone or changed, and starts no other of
    /// that name until it is restarted itself. Such a stand-in also keeps `/var/log/pods` and
    /// `/var/lib/kubelet/pods`.
    #[must_use]
    pub fn without_apiserver(mut self) -> KubeletConfig {
        self.without_apiserver = true;
        self
    }

    /// With [`Self::without_apiserver`]: starts the ended container of a changed pod once more. The
    /// real kubelet does so if it was syncing that pod when the container ended.
    #[must_use]
    pub fn restarting_old_containers(mut self) -> KubeletConfig {
        self.restart_old_containers = true;
        self
    }

    /// Returns the equivalent command-line arguments.
    pub(crate) fn arguments(&self) -> Vec<String> {
        self.programs
            .iter()
            .map(|(name, path)| format!("--bin={name}={}", path.display()))
            .chain(self.overlapping.then(|| "--overlapping".to_owned()))
            .chain(
                self.without_apiserver
                    .then(|| "--without-apiserver".to_owned()),
            )
            .chain(
                self.restart_old_containers
                    .then(|| "--restart-old-containers".to_owned()),
            )
            .collect()
    }
}
