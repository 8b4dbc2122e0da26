//! `etcdha status`.

use serde::Serialize;

/// The raised alarms.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AlarmList {
    /// Each of them, CORRUPT first.
    pub alarms: Vec<Alarm>,
}

/// One member's alarm.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Alarm {
    /// The member's name; null if it is no longer listed.
    pub member: Option<String>,
    /// Its ID.
    pub member_id: String,
    /// `NOSPACE` or `CORRUPT`.
    pub alarm: String,
    /// What ends it.
    pub fix: String,
}
