//! The changes that collect more than a report does, and so can't be planned from its inventory.

use super::command::{Line, line};
use crate::{ClusterSpec, NodeName};

/// A change of the cluster that reads its own facts, or needs a value from the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkflowRequest {
    Apply,
    /// Removes an absent node that has joined again.
    RemoveAgain(NodeName),
    /// Lets a removed host join again, or encrypts for a removed recipient again.
    BringBack(String),
    Reset,
    /// Puts lost files back. Without a backup, it takes them from the other hosts.
    RestoreFiles(Option<Backup>),
    /// Restores the data. `flags` follow the backup.
    Restore {
        backup: Backup,
        flags: Vec<String>,
    },
    /// Rebuilds the cluster from its members' disks, and saves their data in a snapshot first.
    Recover {
        flags: Vec<String>,
    },
    /// `knows_address` is true if the cluster file has the new address already.
    UpdateMember {
        name: NodeName,
        knows_address: bool,
    },
    AddTwoMembers,
    /// Replaces a member that is known only by its name in etcd, or that the operator has to name.
    ReplaceMember(String),
    /// Goes to a release that the operator has to choose.
    ChooseRelease {
        is_downgrade: bool,
    },
    MoveEtcd,
    UploadConfig,
    EnableTls {
        close_plain: bool,
    },
    RepairAll,
    Resume,
    Undo,
    UndoInOtherCluster,
    Abandon,
}

impl WorkflowRequest {
    pub fn recover(flags: &[&str]) -> Self {
        Self::Recover {
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        }
    }

    pub fn restore(backup: Backup, flags: &[&str]) -> Self {
        Self::Restore {
            backup,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        }
    }

    pub(super) fn line(&self) -> Line {
        match self {
            Self::Apply => line("apply"),
            Self::RemoveAgain(name) => line("apply").option("--remove-again", [name]),
            Self::BringBack(name) => line("apply").option("--bring-back", [name]),
            Self::Reset => line("reset"),
            Self::RestoreFiles(backup) => line("restore")
                .values(backup.iter().flat_map(Backup::arguments))
                .flag("--files-only", true),
            Self::Restore { backup, flags } => {
                line("restore").values(backup.arguments()).values(flags)
            }
            Self::Recover { flags } if flags.iter().any(|flag| flag == "--save-only") => {
                line("recover rescued.db").values(flags)
            }
            Self::Recover { flags } => line("recover").values(flags),
            Self::UpdateMember {
                name,
                knows_address,
            } => line("member update")
                .value(name)
                .option("--address", (!knows_address).then_some("NEW_ADDRESS")),
            Self::AddTwoMembers => line("member add NAME NAME"),
            Self::ReplaceMember(name) => line("member replace").value(name),
            Self::ChooseRelease { is_downgrade: true } => line("etcd downgrade --to VERSION"),
            Self::ChooseRelease { .. } => line("etcd upgrade --to VERSION"),
            Self::MoveEtcd => line("etcd move"),
            Self::UploadConfig => line("config upload"),
            Self::EnableTls { close_plain } => {
                line("certs enable-tls").flag("--close-plain", *close_plain)
            }
            Self::RepairAll => line("doctor --fix"),
            Self::Resume => line("resume"),
            Self::Undo => line("undo"),
            Self::UndoInOtherCluster => line("undo RECEIPT --config FILE"),
            Self::Abandon => line("abandon"),
        }
    }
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
    pub fn in_file(file: &str) -> Self {
        Self {
            location: Some(file.to_owned()),
            needs_identity: false,
        }
    }

    /// Returns the backup that the command finds by itself.
    pub fn by_default() -> Self {
        Self::in_file("")
    }

    pub(super) fn arguments(&self) -> Vec<&str> {
        let mut words = vec![self.location.as_deref().unwrap_or("BACKUP")];
        words.retain(|location| !location.is_empty());
        if self.needs_identity {
            words.extend(["--identity", "FILE"]);
        }
        words
    }
}
