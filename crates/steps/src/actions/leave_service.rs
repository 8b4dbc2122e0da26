//! Takes an apiserver out of the Service `kubernetes` just before it stops.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiserverTarget, EtcdUse, Reversibility};

/// Keeps pods from opening connections to an apiserver, for some seconds. An apiserver that stops leaves
/// the Service too, but it rejects requests before every kube-proxy has noticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveService {
    pub target: Box<ApiserverTarget>,
    pub etcd: EtcdUse,
}

impl fmt::Display for LeaveService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("take its apiserver out of the Service kubernetes")
    }
}

impl Description for LeaveService {
    fn reversibility(&self) -> Reversibility {
        // An apiserver that runs puts itself back.
        Reversibility::NotNeeded
    }
}
