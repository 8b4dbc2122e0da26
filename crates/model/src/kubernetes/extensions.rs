//! What an apiserver hands to other servers: admission, and whole APIs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The kinds whose creation is tried as a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TriedWrite {
    /// The kubelets, the scheduler and the controller manager stop working without their Leases.
    Lease,
    /// Most webhooks are about Pods.
    Pod,
}

impl TriedWrite {
    pub const ALL: [Self; 2] = [Self::Lease, Self::Pod];
}

impl fmt::Display for TriedWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lease => "Lease",
            Self::Pod => "Pod",
        })
    }
}

/// An admission webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    pub name: String,
    /// The object that declares it, as kubectl takes it: `KIND/NAME`.
    pub configuration: String,
    /// Its URL, or its Service.
    pub server: String,
}

/// An API that a Service serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AggregatedApi {
    pub group: String,
    pub version: String,
    /// `NAMESPACE/NAME`.
    pub service: String,
    /// Why the apiservers have marked it as unavailable.
    pub unavailable: Option<String>,
}

impl AggregatedApi {
    /// The name of its APIService.
    pub fn name(&self) -> String {
        format!("{}.{}", self.version, self.group)
    }
}
