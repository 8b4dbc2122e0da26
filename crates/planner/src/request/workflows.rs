//! The commands that collect more than a report does, and so can't be planned from its inventory.

use std::fmt;

use etcdha_model::{ClusterSpec, NodeName};

use super::Request;

/// A word in capitals stands for a value that only the operator knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkflowRequest {
    Apply,
    /// Puts lost files back. Without a backup, it takes them from the other hosts.
    RestoreFiles(Option<Backup>),
    /// Restores the data. `flags` follow the backup.
    Restore {
        backup: Backup,
        flags: Vec<String>,
    },
    /// Rebuilds the cluster from its members' disks, and saves their data in `rescued.db` first.
    Recover {
        flags: Vec<String>,
    },
    MakeKey,
    /// `knows_address` is true if the cluster file has the new address already.
    UpdateMember {
        name: NodeName,
        knows_address: bool,
    },
    SaveSnapshot(String),
    /// Installs the declared schedule, or else a local one.
    InstallSchedule {
        is_declared: bool,
    },
    Drill {
        metrics_file: String,
    },
    InstallFrontEnd,
    CheckFrontEnd,
    UploadConfig,
    EnableTls {
        close_plain: bool,
    },

    RequestCertificates,
    CheckCertificates,
    WriteKubeconfig,

    Discover,
    Doctor,
    Status,
    Resume,
    Undo,
    Abandon,
}

/// A backup, as the command line names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// It is `None` if only the operator knows it, and empty if the command finds it by itself.
    pub location: Option<String>,
    pub needs_identity: bool,
}

impl Backup {
    /// Returns the backup that the cluster file declares, or else an unknown one.
    pub fn of(spec: &ClusterSpec) -> Self {
        let declared = spec.backup.as_ref();
        Self {
            location: declared.map(|backup| backup.location.join("").to_string()),
            needs_identity: declared.is_none_or(|backup| !backup.recipients.is_empty()),
        }
    }

    /// Returns an unknown backup that has a cluster's files, which are always encrypted.
    pub fn with_files() -> Self {
        Self {
            location: None,
            needs_identity: true,
        }
    }

    /// Returns a file that is not encrypted.
    pub(crate) fn in_file(file: &str) -> Self {
        Self {
            location: Some(file.to_owned()),
            needs_identity: false,
        }
    }

    fn arguments(&self) -> Vec<String> {
        let mut words = vec![self.location.as_deref().unwrap_or("BACKUP").to_owned()];
        words.retain(|location| !location.is_empty());
        if self.needs_identity {
            words.extend(["--identity", "FILE"].map(str::to_owned));
        }
        words
    }
}

impl WorkflowRequest {
    pub(crate) fn recover(flags: &[&str]) -> Self {
        Self::Recover {
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        }
    }

    pub(crate) fn restore(backup: Backup, flags: &[&str]) -> Self {
        Self::Restore {
            backup,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        }
    }

    pub(super) fn arguments(&self) -> Vec<String> {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        match self {
            Self::Apply => words("apply"),
            Self::RestoreFiles(backup) => {
                let backup = backup.as_ref().map(Backup::arguments).unwrap_or_default();
                [words("restore"), backup, words("--files-only")].concat()
            }
            Self::Restore { backup, flags } => {
                [words("restore"), backup.arguments(), flags.clone()].concat()
            }
            Self::Recover { flags } => [words("recover rescued.db"), flags.clone()].concat(),
            Self::UpdateMember {
                name,
                knows_address: true,
            } => words(&format!("member update {name}")),
            Self::UpdateMember { name, .. } => {
                words(&format!("member update {name} --address NEW_ADDRESS"))
            }
            Self::SaveSnapshot(file) => [words("snapshot save"), vec![file.clone()]].concat(),
            Self::InstallSchedule { is_declared: true } => words("snapshot schedule install"),
            // Without a limit, the snapshots would fill the disk that etcd usually shares with them.
            Self::InstallSchedule { .. } => {
                words("snapshot schedule install --as systemd /var/backups/etcd --keep-last 8")
            }
            Self::Drill { metrics_file } => [
                words("snapshot drill DIRECTORY --metrics-file"),
                vec![metrics_file.clone()],
            ]
            .concat(),
            Self::MakeKey => words("snapshot keygen backup.key"),
            Self::InstallFrontEnd => words("frontend install"),
            Self::CheckFrontEnd => words("frontend check"),
            Self::UploadConfig => words("config upload"),
            Self::EnableTls { close_plain: true } => words("certs enable-tls --close-plain"),
            Self::EnableTls { .. } => words("certs enable-tls"),

            Self::RequestCertificates => words("certs csr --all"),
            Self::CheckCertificates => words("certs check"),
            Self::WriteKubeconfig => words("kubeconfig"),

            Self::Discover => words("discover USER@HOST"),
            Self::Doctor => words("doctor"),
            Self::Status => words("status"),
            Self::Resume => words("resume"),
            Self::Undo => words("undo"),
            Self::Abandon => words("abandon"),
        }
    }
}

impl fmt::Display for WorkflowRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Request::Workflow(self.clone()).fmt(f)
    }
}
