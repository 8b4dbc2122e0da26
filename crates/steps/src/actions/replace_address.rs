//! Replaces a node's former address in the ConfigMaps that kubeadm has written.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The addresses. The ConfigMaps can't be read when the plan is made, because the API is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceAddress {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The address that is gone.
    pub from: IpAddr,
    /// Its successor.
    pub to: IpAddr,
}

impl fmt::Display for ReplaceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {} into kubeadm's ConfigMaps", self.to)
    }
}

impl Description for ReplaceAddress {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("the old address is gone".into())
    }
}
