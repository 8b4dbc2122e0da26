//! Starts or stops a systemd unit.

use std::fmt;

use etcdha_model::EtcdVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The desired state of a systemd unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetService {
    /// Its name; without a suffix it is a service.
    pub unit: String,
    /// Whether it should run.
    pub runs: bool,
    /// True to also enable or disable it at boot.
    pub at_boot: bool,
    /// The release of etcd that it was seen to run, which decides how soon it may be killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<EtcdVersion>,
}

impl fmt::Display for SetService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.runs, self.at_boot) {
            (true, true) => "enable and start",
            (true, false) => "start",
            (false, true) => "stop and disable",
            (false, false) => "stop",
        };
        let kind = if self.unit.contains('.') {
            ""
        } else {
            ".service"
        };
        write!(f, "{what} {}{kind}", self.unit)
    }
}

impl SetService {
    pub fn only_stops(&self) -> bool {
        !self.runs && !self.at_boot
    }
}

impl Description for SetService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
