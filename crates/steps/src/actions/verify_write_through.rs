//! Verifies that a kube-apiserver uses the right etcd: an object written through it must appear in
//! etcd, and one written through another apiserver must be readable through it.

use std::fmt;

use etcdha_model::request::{RepointRequest, ServerSelection};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiserverTarget, EtcdUse, Reversibility};

/// The apiserver to verify.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyWriteThrough {
    /// The apiserver.
    pub target: Box<ApiserverTarget>,
    /// Other apiservers of the same cluster, best first.
    pub others: Vec<ApiserverTarget>,
    /// The etcd it uses.
    pub etcd: EtcdUse,
    /// True if its manifest is unchanged, so that there is none to roll back to.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_same_manifest: bool,
}

impl fmt::Display for VerifyWriteThrough {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "verify: a write through it is in etcd")?;
        if self.others.is_empty() {
            Ok(())
        } else {
            write!(f, ", others' are seen")
        }
    }
}

impl Description for VerifyWriteThrough {
    fn reversibility(&self) -> Reversibility {
        // A rollback restarts apiservers, and must wait for each one as the original change does.
        if self.is_same_manifest {
            Reversibility::Irreversible("it is left to run".into())
        } else {
            Reversibility::Irreversible(RepointRequest::new(ServerSelection::Previous).to_string())
        }
    }
}
