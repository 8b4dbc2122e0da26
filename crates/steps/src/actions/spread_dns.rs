//! Gives cluster DNS a ready pod on a second node, without taking one away first.
//!
//! A pod that loses the label `pod-template-hash` leaves its ReplicaSet, which then starts another.
//! The released pod keeps serving, because the Service does not select by that label, and it is
//! deleted only when the new one is ready. The scheduler prefers a node without such a pod. If the
//! label is put back instead, the ReplicaSet adopts the pod and removes the one that is not ready.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// Spreads the pods of cluster DNS. If no other node runs one in time, the pods stay where they are
/// and the step succeeds, so that the remaining phases run. The final check then names the weakness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadDns {
    /// The apiserver to use.
    pub api: ApiClient,
}

impl fmt::Display for SpreadDns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "start CoreDNS on a second node")
    }
}

impl Description for SpreadDns {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the pods stay where they are")
    }
}

impl SpreadDns {
    /// The label of a released pod, by which the next run finds it if this one is killed. Its value
    /// is the pod's former `pod-template-hash`.
    pub const RELEASED: &str = "etcdha.dev/released-from";
}
