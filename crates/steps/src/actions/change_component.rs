//! Restarts a component of the control plane with another manifest or other files.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{FileExpectation, Reversibility, WaitApiserver, WaitComponent, WriteFile};

/// The new files and the new manifest of a component. They are one step, because a rollback has to
/// put the files back before the old pod starts again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeComponent {
    /// The manifest. The expected current file is the one that a rollback restores.
    pub manifest: WriteFile,
    pub files: Vec<ComponentFileCopy>,
    /// What shows that it serves again after a rollback; `None` if it did not run before.
    pub serves: Option<Serves>,
}

/// A file of the operator's machine that replaces one on a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ComponentFileCopy {
    pub from: PathBuf,
    /// The digest that it had when the plan was made.
    pub sha256: String,
    pub path: PathBuf,
    /// The file that the master has now.
    pub expect: FileExpectation,
}

/// The check that a component serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Serves {
    Apiserver(Box<WaitApiserver>),
    Other(WaitComponent),
}

/// Waits until a new process of a component serves, and fails as soon as its pod has crashed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProveComponent {
    pub serves: Serves,
    /// The IDs of the processes that ran before the change.
    pub old_processes: Vec<u32>,
    /// Its new release, if the change is an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<KubernetesVersion>,
}

impl Serves {
    pub fn program(&self) -> &str {
        match self {
            Self::Apiserver(_) => "kube-apiserver",
            Self::Other(wait) => &wait.program,
        }
    }
}

impl fmt::Display for ChangeComponent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "restart {}", self.manifest.what)
    }
}

impl Description for ChangeComponent {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}

impl fmt::Display for ProveComponent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait until the new {} serves", self.serves.program())
    }
}

impl Description for ProveComponent {
    fn reversibility(&self) -> Reversibility {
        // A later failure is another master's, and no reason to restart a component that works.
        Reversibility::Irreversible("it works".into())
    }
}
