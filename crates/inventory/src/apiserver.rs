//! The apiservers, and the leases of the components that elect a leader.

use std::path::PathBuf;

use etcdha_steps::{ApiserverTarget, EtcdUse};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Fact;

/// The status of one apiserver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiserverRow {
    pub node: String,
    /// The URL it serves at.
    pub url: String,
    /// The etcd servers in its manifest, if that is readable.
    pub on_disk: Option<EtcdServers>,
    /// The etcd servers in its process's flags, if that is visible.
    pub running: Option<EtcdServers>,
    /// Whether it is ready, or why not.
    pub ready: Result<(), String>,
    /// Its version, if it responds.
    pub version: Option<String>,
    /// What is wrong with its manifest.
    pub manifest_problem: Option<String>,
    /// It is absent unless the host has exactly one manifest for it.
    pub pod: Fact<ApiserverPod>,
}

/// The static pod of an apiserver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiserverPod {
    /// The path of its manifest.
    pub path: PathBuf,
    /// The etcd that the manifest names.
    pub etcd: EtcdUse,
    /// True if a process runs with that etcd.
    pub is_in_effect: bool,
    /// True if it has restarted within the last minutes, while its host's controller manager kept running.
    #[serde(default)]
    pub had_recent_outage: bool,
    /// How a step can reach it. It is missing if there is no CA to verify it with.
    pub target: Option<ApiserverTarget>,
}

/// A list of etcd servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EtcdServers {
    /// The URLs as given in the flag.
    pub urls: Vec<String>,
    /// For display: members by name.
    pub label: String,
}

/// Who holds a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeaseRow {
    pub name: String,
    /// What was found, or why nothing was.
    pub found: Result<HeldLease, String>,
}

/// A lease that was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldLease {
    /// The holder's identity.
    pub holder: String,
    /// The holder's host.
    pub host: String,
    /// When it was renewed.
    pub renewed: Option<Timestamp>,
    /// Seconds since then.
    pub age_seconds: Option<i64>,
    /// True if it has no holder, or was not renewed in time.
    pub is_abandoned: bool,
    /// True if it has lapsed, but an apiserver or an etcd pod has only just started.
    pub is_recovering: bool,
}
