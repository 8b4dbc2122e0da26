//! Records in the cluster that an entry with `state: absent` takes effect, so that the entry does
//! not remove a later node of the same name.

use std::fmt;

use etcdha_model::kubernetes::NodeRemoval;
use etcdha_model::{MemberId, NodeName};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The node whose removal begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRemoval {
    /// The apiserver to use.
    pub api: ApiClient,
    pub name: NodeName,
    /// The etcd member that it has.
    pub member: Option<MemberId>,
    /// What the record has said about this name so far.
    pub earlier: Option<NodeRemoval>,
}

impl fmt::Display for RecordRemoval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record the removal of {}", self.name)
    }
}

impl Description for RecordRemoval {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
