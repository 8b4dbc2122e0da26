//! The flags of a running kube-apiserver that etcdha compares with its manifest.

use serde::{Deserialize, Serialize};

/// The etcd flags of a command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EtcdFlags {
    /// `--etcd-servers`, every occurrence, split at commas.
    pub servers: Vec<String>,
    /// `--etcd-cafile`.
    pub ca_file: Option<String>,
    /// `--etcd-certfile`.
    pub cert_file: Option<String>,
    /// `--etcd-keyfile`.
    pub key_file: Option<String>,
}

/// The flags that identify an apiserver's process when several are visible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessIdentity {
    /// `--advertise-address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_address: Option<String>,
    /// `--secure-port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secure_port: Option<String>,
}
