//! The results of asking Kubernetes' own programs whether they work.

use serde::{Deserialize, Serialize};

use crate::Endpoint;

/// The state of a scheduler or a controller manager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ComponentHealth {
    /// It is healthy, and works only while it holds the lease.
    Healthy,
    /// It is healthy, and works whether or not another one does.
    WithoutElection,
    /// It does not work, for this reason.
    Unhealthy(String),
    /// It could not be asked, for this reason.
    Unknown(String),
}

/// Whether a kube-proxy has synced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ProxySync {
    /// It has. The process uses this server, if that is known.
    Synced(Option<Endpoint>),
    /// It has not, for this reason.
    NotSynced(String),
    /// That could not be seen, for this reason.
    Unknown(String),
}

/// What a probe has shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ProbeResult {
    /// It works.
    Passed,
    /// It does not work, for this reason.
    Failed(String),
    /// The probe has shown neither, for this reason.
    Unknown(String),
}
