//! The files without which the programs of a node can't start, and what each looks like by itself.
//!
//! Whether a file belongs to this cluster shows only beside the others, so the planner judges that.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::host::Account;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NeededFile {
    pub path: PathBuf,
    /// Of the programs that read it, this is the one that the others depend on.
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
