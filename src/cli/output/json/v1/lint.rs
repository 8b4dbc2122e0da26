//! The document of `lint`.

use serde::Serialize;

use super::{ConfigCheck, FrontendLint, ManifestLint};

/// What `lint` found in each kind of file. A kind that was not given is null or empty.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Lint<'a> {
    /// True if the exit code is 0.
    pub healthy: bool,
    /// Cluster files, and files of front ends.
    pub cluster_files: Vec<ConfigCheck>,
    /// Manifests of etcd and kube-apiserver.
    pub manifests: Option<ManifestLint>,
    /// Files of haproxy, keepalived, nginx and kube-proxy.
    pub load_balancers: Option<FrontendLint<'a>>,
}
