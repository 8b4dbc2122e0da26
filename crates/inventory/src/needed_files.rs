//! The one list of the files that the programs of a node need: who reads each, what must restart when
//! it changes, whether other masters have the same one, and what it looks like by itself.
//!
//! It is derived from the node's manifests, units and configuration. Only `kubeadm.rs` knows names of
//! files, for what no setting names.
//!
//! Whether a file belongs to this cluster shows only beside the others, so the planner judges that.

mod components;
pub mod kubeadm;
pub mod kubelet;
mod list;
mod member;
mod other_pods;

use std::fmt;
use std::path::PathBuf;

use etcdha_model::host::Account;
use serde::{Deserialize, Serialize};

use crate::host_files::Presence;

pub use list::NeededFiles;
pub use other_pods::OtherPod;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NeededFile {
    pub path: PathBuf,
    /// The program that reads it. A node's health names only the one that the others depend on.
    pub program: String,
    pub kind: FileKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<Damage>,
    /// The purpose for which all files with this value must lead to the same keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Trust>,
    /// Identifies the public keys that it has, and those that have signed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The digest of its contents. It could confirm a guessed password, so it is never saved.
    #[serde(skip)]
    pub sha256: Option<String>,
    /// Commands that change files read this from the hosts, so it is not saved either.
    #[serde(skip)]
    pub usage: Usage,
}

/// How one program uses a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The flag or the field that names it.
    pub setting: String,
    pub need: Need,
    /// True if the program reads it only when it starts.
    pub needs_restart: bool,
    pub sharing: Sharing,
    /// The read-only volume that it is in. It may refer to other files there.
    pub volume: Option<PathBuf>,
    /// True if no setting names it, and the path is only where kubeadm would put it.
    pub is_assumed: bool,
}

/// What a program can't start without.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Need {
    /// It does without the file, or makes it, or nothing is known.
    #[default]
    Optional,
    /// The file must exist. It may be empty, like a list of tokens, unless its name shows otherwise.
    Presence,
    Content,
}

/// How another host gets a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sharing {
    /// kubeadm, the kubelet or etcdha makes one for each host.
    Issued,
    /// It may describe this host, so no other one gets it.
    #[default]
    Own,
    /// A master that has no such file gets a copy.
    IfMissing,
    /// It must be the same on all masters, or on all members.
    Same,
}

impl NeededFile {
    pub fn new(path: impl Into<PathBuf>, program: &str, kind: FileKind) -> Self {
        Self {
            path: path.into(),
            program: program.to_owned(),
            kind,
            damage: None,
            trust: None,
            keys: Vec::new(),
            sha256: None,
            usage: Usage::default(),
        }
    }

    /// Describes a file that a program reads when it starts, because of a setting.
    fn named_by(path: impl Into<PathBuf>, program: &str, setting: &str, kind: FileKind) -> Self {
        let mut file = Self::new(path, program, kind);
        setting.clone_into(&mut file.usage.setting);
        file.usage.needs_restart = true;
        file
    }

    /// Describes a file that this one names, as a kubeconfig names a certificate.
    #[must_use]
    pub fn naming(&self, path: PathBuf, kind: FileKind) -> Self {
        let setting = self.path.display().to_string();
        let mut file = Self::named_by(path, &self.program, &setting, kind);
        file.usage.sharing = match self.usage.sharing {
            Sharing::Issued | Sharing::Own => Sharing::Own,
            Sharing::IfMissing | Sharing::Same => Sharing::IfMissing,
        };
        file
    }

    pub fn is_required(&self) -> bool {
        self.usage.need != Need::Optional
    }

    /// Returns true if its program can't start with what is at its path.
    pub fn is_lost(&self, presence: Presence) -> bool {
        match self.usage.need {
            Need::Optional => false,
            Need::Presence => presence.is_lost(&self.path),
            Need::Content => presence != Presence::FileWithContent,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FileKind {
    /// It has the certificates of CAs.
    Authority,
    Certificate,
    /// The kubelet keeps its client certificate and its key in one file.
    CertificateWithKey,
    /// It has the keys that verify the tokens of service accounts.
    PublicKey,
    /// Its public half is in the named file.
    PrivateKey(PathBuf),
    Kubeconfig,
    Manifest,
    /// It is a unit or a configuration that is usually the same on all nodes.
    CommonSettings,
    /// It is a unit or a configuration that describes this host.
    OwnSettings,
    Program,
    /// It has the files that a backup job adds to each snapshot.
    Archive,
    /// It is a member's database, or its log.
    Data,
    /// A static pod that is neither kubeadm's nor etcdha's reads it. Nothing is known of its format.
    OfOtherPod,
}

impl FileKind {
    /// Returns true if such a file has certificates or keys.
    pub fn is_credential(&self) -> bool {
        matches!(
            self,
            Self::Authority
                | Self::Certificate
                | Self::CertificateWithKey
                | Self::PublicKey
                | Self::PrivateKey(_)
                | Self::Kubeconfig
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Trust {
    Kubernetes,
    FrontProxy,
    ServiceAccounts,
    Etcd,
    EtcdPeers,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Damage {
    Missing,
    Empty,
    /// It has null bytes, which a crash of the file system leaves.
    Zeros,
    CutShort,
    /// It can't be used for this reason, which may be a person's edit.
    Invalid(String),
    /// It describes the host that has this address.
    OfAnotherHost(String),
    OfAnotherCluster,
    /// It and the named file should be a pair of keys, and are not.
    NoPairWith(PathBuf),
    /// The running member has another file open, so this one lacks its writes.
    NotInUse,
    /// It is on the host, but no volume brings it into the pod that names it.
    NotMounted,
    /// The user of the service can't read it, because of this file or directory.
    Closed {
        user: String,
        uid: u32,
        gid: u32,
        blocker: PathBuf,
    },
}

impl Damage {
    pub fn closed(user: &str, account: Account, blocker: PathBuf) -> Self {
        Self::Closed {
            user: user.to_owned(),
            uid: account.uid,
            gid: account.gid,
            blocker,
        }
    }
}

/// Completes a sentence that begins with the file's path.
impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("does not exist"),
            Self::Empty => f.write_str("is empty"),
            Self::Zeros => f.write_str("is filled with zeros"),
            Self::CutShort => f.write_str("is cut short"),
            Self::Invalid(why) => write!(f, "is invalid ({why})"),
            Self::OfAnotherHost(address) => write!(f, "belongs to another host, {address}"),
            Self::OfAnotherCluster => {
                f.write_str("belongs to another CA or key than the cluster's")
            }
            Self::NoPairWith(other) => write!(f, "does not belong to {}", other.display()),
            Self::NotMounted => f.write_str("is in no volume of its pod"),
            Self::NotInUse => f.write_str("is not the data that etcd is using"),
            Self::Closed { user, .. } => write!(f, "can't be read by the user {user}"),
        }
    }
}
