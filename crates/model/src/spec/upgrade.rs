//! The section `kubernetes.upgrade` of the cluster file.

use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use crate::{DurationError, parse_duration, serialize_as_text};

/// How etcdha apply upgrades the nodes to a newer kubernetes.version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct UpgradeSpec {
    /// How many workers are upgraded at a time, after the first. Default: a tenth of them.
    #[schemars(with = "Option<u16>", range(min = 1))]
    pub batch_size: Option<NonZeroU16>,
    /// How long a node may take to be drained, such as 15m. With 0, no pod is evicted. Default: the
    /// value of --wait.
    #[schemars(with = "Option<String>")]
    pub drain_timeout: Option<DrainTimeout>,
    /// Whether the workers keep their release.
    pub masters_only: bool,
}

/// The time limit of a drain, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainTimeout(pub u64);

impl FromStr for DrainTimeout {
    type Err = DurationError;

    /// A fraction of a second is rounded up, because 0 means that nothing is drained.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rounded_up = parse_duration(text)?.saturating_add(Duration::new(0, 999_999_999));
        Ok(Self(rounded_up.as_secs()))
    }
}

impl fmt::Display for DrainTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}s", self.0)
    }
}

serialize_as_text!(DrainTimeout);
