//! Whether the programs of a node run, answer, and reach the API.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_model::Endpoint;
use etcdha_model::kubernetes::ComponentHealth;
use etcdha_steps::WriteFile;
use serde::{Deserialize, Serialize};

use crate::needed_files::NeededFile;

pub const KUBELET: &str = "kubelet";
pub const KUBECTL: &str = "kubectl";
pub const FRONT_END: &str = etcdha_manifest::frontend_job::NAME;
/// This stands for both the scheduled job and the follower.
pub const BACKUP_JOB: &str = "etcdha-snapshot";

pub const CONTAINERD_DATABASE: &str = "/var/lib/containerd/io.containerd.metadata.v1.bolt/meta.db";

/// What one host shows when its programs are tried.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeHealth {
    /// True if its kubelet has been given a configuration or credentials for a cluster.
    pub has_joined: bool,
    /// Without systemd, nothing is known about its services.
    pub has_systemd: bool,
    pub files: Vec<NeededFile>,
    /// The services that it should run. Each comes after those that it depends on.
    pub services: Vec<Service>,
    pub frozen: Vec<FrozenProcess>,
    /// The answers of a scheduler and a controller manager that have had time to start.
    pub components: BTreeMap<String, RunningComponent>,
    /// The id and the start time of each process of an apiserver.
    #[serde(skip)]
    pub apiservers: Vec<(u32, u64)>,
    /// The result of a request to each server in its kubeconfigs.
    pub requests: Vec<ApiRequest>,
    /// The error that its kubelet has logged most often in the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubelet_error: Option<String>,
    /// Why its kubelet fails again and again to start a pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sandbox_error: Option<String>,
    /// True if Docker runs there. It may stop all its containers when containerd restarts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_docker: bool,
    /// The free space where its kubelet writes.
    pub free_bytes: Option<u64>,
    /// What can take the place of its files that are lost or don't work.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub substitutes: Vec<Substitute>,
    /// For each component whose manifest was edited since an apiserver last worked, what has changed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub edits: BTreeMap<String, Vec<String>>,
    /// The key of each of kubeadm's CAs, the cluster's main one first, and whether this master has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ca_keys: Vec<(PathBuf, bool)>,
}

/// New contents for a file, made from what kubeadm or etcd has kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Substitute {
    pub path: PathBuf,
    /// Where they come from, for a sentence.
    pub source: String,
    /// The flags that they add to a manifest which is otherwise as it was.
    pub flags: Vec<String>,
    /// A manifest may have secrets, so this is never saved.
    #[serde(skip)]
    pub write: Option<WriteFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    /// The name of its unit, without `.service`.
    pub name: String,
    pub role: ServiceRole,
    pub state: ServiceState,
    pub starts_at_boot: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ServiceRole {
    Runtime,
    Kubelet,
    Etcd,
    /// It is etcdha's front end, or a proxy in front of the apiservers.
    Balancer,
    Backup,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ServiceState {
    Runs,
    /// Somebody has stopped or killed it, and systemd does not start it again.
    Stopped,
    /// `systemctl freeze` has suspended it.
    Frozen,
    /// It has ended by itself.
    Exits {
        message: String,
        /// The file that has what the message complains about, if that was found.
        culprit: Option<PathBuf>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        setting: Option<NamedSetting>,
    },
}

/// The setting that a program's error is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NamedSetting {
    pub file: PathBuf,
    pub line: usize,
    /// The flag or the key.
    pub name: String,
    /// The part of its value that the error quotes, unless the error names the setting itself.
    pub part: Option<String>,
    /// True if that has to go, because no value would be right.
    pub is_unwanted: bool,
}

/// A process that a signal has suspended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FrozenProcess {
    pub program: String,
    pub pid: u32,
    /// When it started, in clock ticks since the host's boot.
    pub started: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunningComponent {
    pub pid: u32,
    pub started: u64,
    pub health: ComponentHealth,
}

/// A request that a node has sent with the server and the credentials of one of its kubeconfigs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApiRequest {
    pub server: Endpoint,
    pub result: Result<(), RequestFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RequestFailure {
    /// The server's name has no address on this node.
    Unresolved,
    /// An apiserver has answered, and does not accept the node's certificate.
    Rejected(String),
    /// A server has answered that it can't serve.
    Unready(String),
    Failed(String),
}

/// A rule of `lint` that a file on a host breaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LintViolation {
    pub rule: String,
    pub node: String,
    /// The file and the line.
    pub place: String,
    pub message: String,
    pub fix: String,
}

impl LintViolation {
    /// The name of the file has the form `NODE:PATH`.
    pub fn new(
        rule: &str,
        file: &str,
        line: impl std::fmt::Display,
        message: String,
        fix: String,
    ) -> Self {
        let (node, path) = file.split_once(':').unwrap_or_default();
        Self {
            rule: rule.to_owned(),
            node: node.to_owned(),
            place: format!("{path}:{line}"),
            message,
            fix,
        }
    }
}
