//! The commands of apt and dnf.

use std::time::Duration;

use etcdha_host::node::Node;
use etcdha_model::KubernetesVersion;
use etcdha_steps::PackageManager;

use super::tool;
use crate::engine::Progress;
use crate::error::StepError;

const TIMEOUT: Duration = Duration::from_secs(900);

const APT_INSTALL: [&str; 6] = [
    "DEBIAN_FRONTEND=noninteractive",
    "apt-get",
    "install",
    "--yes",
    "--no-install-recommends",
    "--option=DPkg::Lock::Timeout=300",
];

/// Keeps a package's scripts, and Ubuntu's needrestart, from restarting the kubelet before its turn.
const NO_RESTARTS: [&str; 2] = ["SYSTEMD_OFFLINE=1", "NEEDRESTART_SUSPEND=1"];

/// Kubernetes' instructions exclude its packages in the repository's file. The first value lifts that
/// in dnf 4, and the second in dnf 5.
const DNF_WITHOUT_EXCLUDES: &str = "--setopt=disable_excludes=all,*";

/// The package manager of one host.
pub(super) struct Packages<'a> {
    pub(super) manager: PackageManager,
    pub(super) node: &'a Node,
    pub(super) progress: &'a dyn Fn(Progress),
}

impl Packages<'_> {
    fn run(&self, parts: &[&[&str]]) -> Result<(), StepError> {
        tool::run(self.node, &parts.concat(), TIMEOUT, None, self.progress)
    }

    /// Installs the distribution's release of these packages.
    pub(super) fn install(&self, names: &[&str]) -> Result<(), StepError> {
        match self.manager {
            PackageManager::AptGet => {
                self.update_apt_lists();
                self.run(&[&APT_INSTALL, names])
            }
            PackageManager::Dnf => self.run(&[&["dnf", "install", "--assumeyes"], names]),
        }
    }

    /// Downloads a release of Kubernetes' packages, so that [`Self::install_release`] needs no network.
    pub(super) fn download_release(
        &self,
        names: &[&str],
        release: &KubernetesVersion,
    ) -> Result<(), StepError> {
        match self.manager {
            PackageManager::AptGet => {
                self.finish_interrupted_dpkg()?;
                self.run(&[&["apt-mark", "hold"], names])?;
                self.update_apt_lists();
                self.apt_release(&["--download-only"], names, release)
            }
            PackageManager::Dnf => {
                let options = [
                    "install",
                    "--refresh",
                    "--downloadonly",
                    "--setopt=keepcache=1",
                ];
                self.dnf_release(&options, names, release)
            }
        }
    }

    /// Installs a release of one of those packages. After a rollback, the package manager has it
    /// already, and the program is the old one, so `is_installed` has the last word.
    pub(super) fn install_release(
        &self,
        name: &str,
        release: &KubernetesVersion,
        is_installed: impl Fn() -> Result<bool, StepError>,
    ) -> Result<(), StepError> {
        match self.manager {
            PackageManager::AptGet => {
                self.finish_interrupted_dpkg()?;
                let installed = self.apt_release(&[], &[name], release);
                // An installation ends the hold.
                installed.and(self.run(&[&["apt-mark", "hold", name]]))
            }
            PackageManager::Dnf => {
                self.dnf_release(&["install"], &[name], release)?;
                if is_installed()? {
                    return Ok(());
                }
                self.dnf_release(&["reinstall"], &[name], release)
            }
        }
    }

    /// This fails if any repository is broken. If it is one that is needed, the next command says so.
    fn update_apt_lists(&self) {
        let _ = self.run(&[&["apt-get", "update"]]);
    }

    /// After a loss of power, apt refuses to work until this has run. It fails while another program
    /// has dpkg's lock, for which apt then waits.
    fn finish_interrupted_dpkg(&self) -> Result<(), StepError> {
        let configure = ["dpkg", "--force-confold", "--configure", "--pending"];
        match self.run(&[&NO_RESTARTS, &APT_INSTALL[..1], &configure]) {
            Err(StepError::Message(_)) => Ok(()),
            result => result,
        }
    }

    fn apt_release(
        &self,
        options: &[&str],
        names: &[&str],
        release: &KubernetesVersion,
    ) -> Result<(), StepError> {
        let number = release.to_string().split_off(1);
        let wanted = Vec::from_iter(names.iter().map(|name| format!("{name}={number}-*")));
        let always = [
            "--allow-change-held-packages",
            "--reinstall",
            "--option=Dpkg::Options::=--force-confold",
        ];
        let wanted = Vec::from_iter(wanted.iter().map(String::as_str));
        self.run(&[&NO_RESTARTS, &APT_INSTALL, &always, options, &wanted])
    }

    fn dnf_release(
        &self,
        options: &[&str],
        names: &[&str],
        release: &KubernetesVersion,
    ) -> Result<(), StepError> {
        let number = release.to_string().split_off(1);
        let wanted = Vec::from_iter(names.iter().map(|name| format!("{name}-{number}")));
        let always = ["--assumeyes", DNF_WITHOUT_EXCLUDES];
        let wanted = Vec::from_iter(wanted.iter().map(String::as_str));
        self.run(&[&NO_RESTARTS, &["dnf"], options, &always, &wanted])
    }
}
