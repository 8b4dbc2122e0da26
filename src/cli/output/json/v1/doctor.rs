//! `etcdha doctor`.

use jiff::Timestamp;
use serde::Serialize;

use super::Member;

/// All that `doctor` has found.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DoctorReport<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// When it was examined.
    #[cfg_attr(test, schemars(with = "String"))]
    pub checked_at: Timestamp,
    /// True if there are only notices.
    pub healthy: bool,
    /// The most dangerous first.
    pub findings: Vec<DoctorFinding<'a>>,
    /// How many findings `--ignore` has left out.
    pub ignored: usize,
    /// Empty if none answers.
    pub members: Vec<Member>,
    /// How many more members may fail.
    pub tolerates_failures: usize,
    /// The earliest first.
    pub certificates: Vec<CertificateExpiry<'a>>,
    /// The last run of each schedule.
    pub snapshots: Vec<BackupRun<'a>>,
    /// The last drill of each host.
    pub drills: Vec<BackupRun<'a>>,
    /// Whether a scheduled backup would survive the loss of all hosts; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_survives_total_loss: Option<bool>,
}

/// One thing that is wrong.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DoctorFinding<'a> {
    /// Its kind; `docs/reference/findings.md` lists them.
    pub id: &'a str,
    /// `critical`, `warning` or `notice`.
    pub danger: &'a str,
    /// `runs`, `certificates`, `etcd`, `kubernetes`, `hosts` or `backups`.
    pub area: &'a str,
    /// What was found.
    pub message: &'a str,
    /// What to do; null if the message or another finding says so.
    pub fix: Option<String>,
}

/// A file with certificates.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CertificateExpiry<'a> {
    /// Its node.
    pub node: &'a str,
    /// Its path there.
    pub path: &'a str,
    /// When the first of them expires.
    #[cfg_attr(test, schemars(with = "String"))]
    pub not_after: Timestamp,
}

/// A run of a backup job.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupRun<'a> {
    /// Its host.
    pub node: &'a str,
    /// When it ended.
    #[cfg_attr(test, schemars(with = "String"))]
    pub finished_at: Timestamp,
    /// Whether it succeeded.
    pub succeeded: bool,
}
