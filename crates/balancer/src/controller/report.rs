//! The format of `/status.json`, which the controller serves to `frontend status` and to
//! monitoring.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The kind of the document.
pub(crate) const KIND: &str = "FrontendCare";
/// Its version.
pub(crate) const API_VERSION: &str = "etcdha.dev/v1";

/// The status of the front end.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ControllerReport {
    /// `etcdha.dev/v1`.
    pub api_version: String,
    /// `FrontendCare`.
    pub kind: String,
    /// Version of etcdha.
    pub version: String,
    /// Name of the node.
    #[serde(default)]
    pub node: String,
    /// When the report was made.
    pub time: Timestamp,
    /// When the process started.
    pub since: Timestamp,
    /// `ipvs` or `nft`.
    pub plane: String,
    /// Why the kernel could not be updated; `None` if it is in sync.
    pub kernel_error: Option<String>,
    /// How often changes by other programs were reverted.
    pub repaired: u64,
    /// The last such repair.
    pub last_repair: Option<RepairReport>,
    /// The active configuration.
    pub config: ConfigReport,
    /// Virtual services.
    pub services: Vec<ServiceReport>,
}

/// A repair.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RepairReport {
    /// When it happened.
    pub time: Timestamp,
    /// The first change that was needed.
    pub what: String,
    /// The probable source of the drift.
    pub culprit: String,
}

/// The active configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigReport {
    /// The first sixteen hex digits of its SHA-256.
    pub hash: String,
    /// When it was loaded.
    pub loaded: Timestamp,
    /// Why the current file was rejected.
    pub error: Option<String>,
}

/// A virtual service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceReport {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// How connections are distributed.
    pub scheduler: String,
    /// Number of servers that are ready and not drained.
    pub ready: usize,
    /// Since when no server has been healthy, so that others are tried.
    pub failed_open: Option<Timestamp>,
    /// Why clients on this node can't reliably reach the ready servers; `None` if they can.
    #[serde(default)]
    pub blocked: Option<String>,
    /// When that was detected.
    #[serde(default)]
    pub blocked_since: Option<Timestamp>,
    pub servers: Vec<ServerReport>,
}

/// A server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerReport {
    /// `ADDRESS:PORT`.
    pub address: String,
    /// Its host name, if the configuration has one.
    #[serde(default)]
    pub name: Option<String>,
    /// `ready`, `draining`, `drained`, `unready`, `dead` or `unknown`.
    pub state: String,
    /// Health according to probes: `ready`, `unready`, `dead` or `unknown`.
    pub health: String,
    /// True while it is manually drained.
    pub by_hand: bool,
    /// When it entered this state.
    pub since: Timestamp,
    /// Weight in the kernel; `None` if it is not in the table.
    pub weight: Option<u32>,
    /// Established connections.
    pub active: Option<u32>,
    /// Connections that are opening or closing.
    pub inactive: Option<u32>,
    /// Connections since it was added to the table.
    pub connections: Option<u64>,
    /// Bytes from clients.
    pub bytes_in: Option<u64>,
    /// Bytes to clients.
    pub bytes_out: Option<u64>,
    /// How long its last response took.
    pub probe_seconds: Option<f64>,
    /// Its last probe error.
    pub last_error: Option<String>,
    /// When that was.
    pub last_error_time: Option<Timestamp>,
    /// The last hour, one letter per 30 seconds, oldest first: `r` ready, `u` unready, `d` dead,
    /// `h` manually drained, `?` unknown, `.` not recorded.
    pub history: String,
}

impl ServiceReport {
    /// A warning about manually drained servers that are used anyway because nothing else responds;
    /// `None` if there are none.
    pub fn drained_in_use_warning(&self) -> Option<String> {
        let is_drained_in_use = |it: &&ServerReport| {
            it.by_hand && it.health == "ready" && it.weight.is_some_and(|weight| weight > 0)
        };
        self.failed_open?;
        let drained_in_use_warning: Vec<_> =
            self.servers.iter().filter(is_drained_in_use).collect();
        let names: Vec<_> = drained_in_use_warning
            .iter()
            .map(|it| it.address.as_str())
            .collect();
        format_drained_in_use(&names)
    }
}

/// Formats the warning that drained servers are used anyway; `None` for an empty list.
pub fn format_drained_in_use(servers: &[&str]) -> Option<String> {
    let (are, them) = match servers.len() {
        0 => return None,
        1 => ("is", "it"),
        _ => ("are", "them"),
    };
    Some(format!(
        "{} {are} drained, and used because nothing else answers: undrain {them}, or repair the others",
        servers.join(", ")
    ))
}
