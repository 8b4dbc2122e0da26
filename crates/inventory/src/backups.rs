//! The snapshot schedules of a host, and the runs of backup jobs.

use etcdha_formats::snapshot::schedule::{FollowerStatus, LastRun};
use etcdha_model::ClientUrl;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// An installed schedule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// True for a static pod, false for a timer.
    pub is_pod: bool,
    /// True if its job records its runs; those of earlier releases don't.
    pub records: bool,
    pub last_run: Option<LastRun>,
    pub service_failed: bool,
    pub timer_stopped: bool,
    /// The members that its job connects to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<ClientUrl>,
    /// The recipients for which its job encrypts. It is `None` in an inventory of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Vec<String>>,
    /// The service of its continuous backup, if one is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follower: Option<Follower>,
}

/// The service of a continuous backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Follower {
    /// What it has last recorded.
    pub status: Option<FollowerStatus>,
    /// True if systemd says that it does not run.
    pub is_stopped: bool,
}

impl Schedule {
    /// The timer of a schedule under systemd.
    pub const TIMER: &str = "etcdha-snapshot.timer";
    /// The service of a continuous backup.
    pub const FOLLOWER: &str = "etcdha-follow.service";
}

/// A run of a backup job.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JobRun {
    /// When it ended.
    pub at: Timestamp,
    /// Whether it succeeded.
    pub succeeded: bool,
}
