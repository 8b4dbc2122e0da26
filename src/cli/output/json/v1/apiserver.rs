//! `etcdha etcd repoint`, and the apiservers in other reports.

use serde::Serialize;

/// The result of repointing apiservers.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ApiserverRepointResult<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// `apiserver repoint` or `apiserver rollback`.
    pub command: &'a str,
    /// Every selected apiserver.
    pub apiservers: Vec<RepointedApiserver<'a>>,
    /// The path of the receipt; null if there was nothing to do.
    pub receipt: Option<&'a str>,
}

/// The result for one apiserver.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RepointedApiserver<'a> {
    /// The node.
    pub node: &'a str,
    /// Its `--etcd-servers`.
    pub etcd_servers: &'a [String],
    /// False if it already had these settings.
    pub changed: bool,
    /// The verification result.
    pub proof: Option<&'a str>,
}

/// One apiserver.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Apiserver {
    /// The node.
    pub node: String,
    /// Its URL.
    pub url: String,
    /// True if it is live, ready and reaches etcd.
    pub ready: bool,
    /// Why it is not ready.
    pub not_ready_because: Option<String>,
    /// Its release.
    pub version: Option<String>,
    /// `--etcd-servers` on disk.
    pub etcd_servers: Option<Vec<String>>,
    /// `--etcd-servers` of its process.
    pub running_etcd_servers: Option<Vec<String>>,
    /// What is wrong with its manifest.
    pub complaint: Option<String>,
}

/// A lease and its holder.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// The lease's name.
    pub lease: String,
    /// The holder's identity.
    pub holder: Option<String>,
    /// The holder's host.
    pub node: Option<String>,
    /// When it was last renewed.
    pub renewed: Option<String>,
    /// True if it was not renewed within its duration.
    pub abandoned: Option<bool>,
    /// Why it could not be read.
    pub unknown_because: Option<String>,
}
