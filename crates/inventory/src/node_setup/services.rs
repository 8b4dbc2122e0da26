//! The files and units of the services that etcdha installs on a host: the proxies and the backup jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_model::{NodeName, Sha256, hex};
use etcdha_steps::{Action, FileToPut, RemoveFile};
use zeroize::Zeroize;

use super::HostProgram;

/// A file that exists. It may hold a secret, so its contents are never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct FoundFile {
    pub bytes: Vec<u8>,
    /// Its permission bits.
    pub mode: u32,
}

impl fmt::Debug for FoundFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FoundFile({} bytes)", self.bytes.len())
    }
}

impl Drop for FoundFile {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}

impl FoundFile {
    /// Returns the step that removes this file from `path`, and keeps a backup.
    pub fn removal(&self, path: &Path) -> Action {
        Action::RemoveFile(RemoveFile {
            what: path.display().to_string(),
            path: path.to_owned(),
            mode: self.mode,
            sha256: hex(&Sha256::digest(&self.bytes)),
        })
    }
}

/// What a host has of some services.
#[derive(Clone, Debug, Default)]
pub struct Services {
    /// Those of their files that exist.
    pub files: BTreeMap<PathBuf, FoundFile>,
    /// Those of their units that have a file, by name.
    pub units: BTreeMap<String, UnitActivity>,
    /// The etcdha that they start, if they are to be installed.
    pub program: Option<(PathBuf, HostProgram)>,
}

/// What systemd does with a unit. Only `is_enabled` is known if etcdha can't ask systemd.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnitActivity {
    /// True if it starts at boot.
    pub is_enabled: bool,
    pub is_active: bool,
    /// True if it is active, or is being started or stopped.
    pub is_busy: bool,
    pub has_failed: bool,
}

impl UnitActivity {
    /// Returns true if the unit runs now and after a reboot.
    pub fn is_on(self) -> bool {
        self.is_enabled && self.is_active
    }
}

impl Services {
    pub fn contents(&self, path: &Path) -> Option<&[u8]> {
        self.files.get(path).map(|file| file.bytes.as_slice())
    }

    /// Returns the state of a unit. One without a file is off.
    pub fn unit(&self, name: &str) -> UnitActivity {
        self.units.get(name).copied().unwrap_or_default()
    }

    /// Returns the step that removes a file, if it exists.
    pub fn removal(&self, path: &Path) -> Option<Action> {
        Some(self.files.get(path)?.removal(path))
    }
}

/// A node, as far as it concerns the proxies for clients outside the cluster.
#[derive(Clone, Debug)]
pub struct ProxyHost {
    pub name: NodeName,
    pub services: Services,
    /// Those of the proxies' programs and of the package managers that it has.
    pub programs: BTreeSet<PathBuf>,
    /// The proxies' booleans that SELinux enforces and has turned off.
    pub booleans_off: Vec<&'static str>,
    /// Whether its kernel has the module `ip_vs`, if that is known.
    pub has_ip_vs: Option<bool>,
    /// True if it has the interface that the cluster file names.
    pub has_interface: bool,
}

/// The backup jobs of a cluster, and the files that they need.
#[derive(Clone, Debug, Default)]
pub struct BackupJobs {
    /// The hosts that are to have a job, and those that have one.
    pub hosts: Vec<JobHost>,
    /// Those of the files that the schedule names which the operator's machine has.
    pub operator_files: BTreeMap<PathBuf, FoundFile>,
    /// Why a job would reject the operator's file of credentials.
    pub credentials_problem: Option<String>,
    /// The files of the other hosts, if the backups are encrypted.
    pub carried: Option<CarriedArchive>,
}

/// A host that runs a backup job, or is to.
#[derive(Clone, Debug)]
pub struct JobHost {
    pub name: NodeName,
    /// Its root directory as messages show it.
    pub root: PathBuf,
    /// True if its processes can be seen.
    pub shows_processes: bool,
    /// True if etcdha can control its systemd.
    pub is_controllable: bool,
    /// The etcdha that a unit starts unless the operator names another one.
    pub usual_program: PathBuf,
    pub services: Services,
    /// Those of the certificates and other named files that it has.
    pub existing: BTreeSet<PathBuf>,
    /// The CA, certificate and key with which its apiserver connects to etcd.
    pub apiserver_tls: Option<[PathBuf; 3]>,
    /// The sockets on which it listens, if a static pod is to start there.
    pub listeners: Vec<SocketAddr>,
}

/// The archive that gives each job the files of the other hosts.
#[derive(Clone, Debug)]
pub struct CarriedArchive {
    /// Its path on each host.
    pub path: PathBuf,
    /// Its contents, unless every host has it already.
    pub file: Option<FileToPut>,
}
