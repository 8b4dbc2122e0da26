//! Writes objects of an earlier moment through an apiserver.
//!
//! An object that takes more than one request has a label until the last one. So the next run finishes
//! what a killed one has begun. Nothing is undone: deleting a claim or a namespace could destroy a volume.
//!
//! The objects are not in the step, because there may be very many, and Secrets among them.

use std::fmt;

use etcdha_formats::snapshot::objects::Owner;
use etcdha_formats::snapshot::undelete::StoredKey;
use etcdha_model::kubernetes::ObjectId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Description;
use crate::Reversibility;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreObjects {
    pub operation: ObjectOperation,
    /// The index of its objects among the batches of the run.
    pub batch: usize,
    pub object_kind: String,
    /// The first few names, and the number of the others.
    pub examples: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObjectOperation {
    /// Waits for the end of a deletion, for this many seconds.
    AwaitRemoval(u64),
    Create,
    Replace,
    /// Sends the requests that had to wait for other objects.
    Finish,
}

impl RestoreObjects {
    pub const UNFINISHED_LABEL: &str = "etcdha.dev/restoring";
}

/// One object, and how it is written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectWrite {
    pub id: ObjectId,
    pub stored: StoredKey,
    /// The UID that it had, by which its dependents name it.
    pub uid: String,
    pub collection: String,
    pub path: String,
    /// The merge patch for its stored form, apart from its identity and its owners.
    pub patch: Value,
    /// Its owners, with the UIDs that they had.
    pub owners: Vec<Owner>,
    /// True if it replaces an object that a controller creates in every new namespace.
    pub replaces_default: bool,
    /// For a claim: the PersistentVolume that is released for it first.
    pub volume: Option<String>,
    pub finish: Option<Finish>,
}

/// What follows the creation of an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Finish {
    /// True if it follows the creation of all objects.
    pub is_last: bool,
    /// True if the object is created without its owners, and gets them now.
    pub adds_owners: bool,
    pub writes_status: bool,
    /// True if its fields go back to the managers that they had.
    pub restores_managers: bool,
    /// A merge patch for its `spec`.
    pub spec: Option<Value>,
}

impl fmt::Display for RestoreObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.operation {
            ObjectOperation::AwaitRemoval(_) => "wait for the end of the deletion of",
            ObjectOperation::Create => "create",
            ObjectOperation::Replace => "replace",
            ObjectOperation::Finish => "complete",
        };
        write!(f, "{verb} {} {}", self.object_kind, self.examples)
    }
}

impl Description for RestoreObjects {
    fn reversibility(&self) -> Reversibility {
        match self.operation {
            ObjectOperation::AwaitRemoval(_) => Reversibility::NotNeeded,
            _ => Reversibility::Irreversible("it stays".into()),
        }
    }
}
