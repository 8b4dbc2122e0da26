//! The section `backup` of the cluster file: the schedule that the cluster's hosts should have.
//!
//! Invariant: it holds no secret. It names the file with the store's credentials, and public keys.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use super::cluster::{ClusterSpec, MemberSpec};
use crate::{
    Cadence, CadenceError, Compression, SnapshotLocation, parse_duration, serialize_as_text,
};

/// The backups that the hosts save by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct BackupSpec {
    /// Where backups are saved: s3://BUCKET/PREFIX, or the absolute path of a directory on each host.
    #[schemars(with = "String")]
    pub location: SnapshotLocation,
    /// Further locations, each of which gets a copy of every snapshot.
    #[schemars(default, with = "Vec<String>")]
    pub copies: Vec<SnapshotLocation>,
    /// The interval between snapshots, from 5m to 24h. It must divide an hour or a day evenly.
    #[schemars(default, with = "String")]
    pub every: Interval,
    /// The time of day in UTC from which the intervals count.
    #[schemars(default, with = "String")]
    pub at: TimeOfDay,
    /// Which snapshots are kept. Default: {last: 4, daily: 14, weekly: 8}. If all rules are 0, none
    /// is ever deleted.
    #[schemars(default = "usual_keep")]
    pub keep: KeepSpec,
    /// The public keys (age1…) for which backups are encrypted. etcdha snapshot keygen makes one.
    /// Without a recipient, a backup lacks the CAs, keys and manifests.
    #[schemars(default)]
    pub recipients: Vec<String>,
    /// Whether backups may go to an S3 store without a recipient.
    #[schemars(default)]
    pub unencrypted: bool,
    /// The compression: zstd, gzip, or one of them with a level, such as zstd:19.
    #[schemars(with = "Option<String>")]
    pub compress: Option<Compression>,
    /// Whether the hosts also save every write between two snapshots.
    #[schemars(default)]
    pub continuous: bool,
    /// How the S3-compatible store is reached.
    #[schemars(default)]
    pub store: StoreSpec,
    /// The directory on each host for a snapshot on its way to a store. Default: /var/tmp.
    pub scratch: Option<PathBuf>,
    /// The file on each host that gets the metrics, for node_exporter's textfile collector.
    pub metrics_file: Option<PathBuf>,
}

/// How many snapshots each rule keeps. 0 switches a rule off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[schemars(default, deny_unknown_fields)]
pub struct KeepSpec {
    /// Keeps this many of the newest snapshots of each host.
    pub last: usize,
    /// Keeps the newest snapshot of this many hours.
    pub hourly: usize,
    /// Keeps the newest snapshot of this many days.
    pub daily: usize,
    /// Keeps the newest snapshot of this many weeks.
    pub weekly: usize,
}

fn usual_keep() -> KeepSpec {
    KeepSpec::USUAL
}

/// How an S3-compatible store is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct StoreSpec {
    /// The server, such as `https://minio.example.com:9000`. Default: Amazon's.
    pub endpoint: Option<String>,
    /// The region. Default: us-east-1.
    pub region: Option<String>,
    /// Where a request names the bucket. Default: host for Amazon, path for others.
    pub style: Option<AddressingStyle>,
    /// The file with the CA of the server. Relative to the cluster file. Default: the system's CAs.
    pub ca: Option<PathBuf>,
    /// The file with aws_access_key_id and aws_secret_access_key, as the AWS command line keeps
    /// them. It is copied to the hosts. Relative to the cluster file.
    pub credentials: Option<PathBuf>,
}

/// Where the bucket's name goes in a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AddressingStyle {
    /// It is the first part of the path.
    Path,
    /// It is the first part of the host name.
    Host,
}

impl AddressingStyle {
    /// Both, in the order in which they are offered.
    pub const ALL: [Self; 2] = [Self::Path, Self::Host];

    /// The name in files and flags.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Path => "path",
            Self::Host => "host",
        }
    }
}

/// An interval between snapshots that a [`Cadence`] accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval(Duration);

impl Interval {
    pub fn duration(self) -> Duration {
        self.0
    }
}

impl Default for Interval {
    fn default() -> Self {
        Self(Duration::from_secs(6 * 3600))
    }
}

impl FromStr for Interval {
    type Err = CadenceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let every = parse_duration(text).map_err(|_| CadenceError::Every)?;
        Cadence::new(every, 0).map(|_| Self(every))
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_secs() / 60 {
            minutes @ 0..60 => write!(f, "{minutes}m"),
            minutes => write!(f, "{}h", minutes / 60),
        }
    }
}

/// A time of day in UTC, as minutes since midnight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeOfDay(pub u32);

impl FromStr for TimeOfDay {
    type Err = CadenceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Cadence::time_of_day(text).map(Self)
    }
}

impl fmt::Display for TimeOfDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02}:{:02}", self.0 / 60, self.0 % 60)
    }
}

serialize_as_text!(Interval);
serialize_as_text!(TimeOfDay);
serialize_as_text!(Compression);

impl BackupSpec {
    /// The directory on each host that gets the backups, unless another location is named.
    pub const USUAL_DIRECTORY: &'static str = "/var/backups/etcd";

    /// Creates the section that a cluster gets by default: backups in the usual directory, with the
    /// usual retention, encrypted for `recipient`.
    pub fn encrypted_for(recipient: String) -> Self {
        Self {
            recipients: vec![recipient],
            ..Self::new(SnapshotLocation::Path(Self::USUAL_DIRECTORY.into()))
        }
    }

    /// Creates a section that has only its location.
    pub fn new(location: SnapshotLocation) -> Self {
        Self {
            location,
            copies: Vec::new(),
            every: Interval::default(),
            at: TimeOfDay::default(),
            keep: KeepSpec::USUAL,
            recipients: Vec::new(),
            unencrypted: false,
            compress: None,
            continuous: false,
            store: StoreSpec::default(),
            scratch: None,
            metrics_file: None,
        }
    }

    /// Returns its location, and then those of the copies.
    pub fn locations(&self) -> impl Iterator<Item = &SnapshotLocation> {
        [&self.location].into_iter().chain(&self.copies)
    }
}

impl KeepSpec {
    /// The retention of a new schedule for which none is named.
    pub const USUAL: Self = Self {
        last: 4,
        hourly: 0,
        daily: 14,
        weekly: 8,
    };

    /// Returns each rule's key with its count.
    pub fn rules(self) -> [(&'static str, usize); 4] {
        [
            ("last", self.last),
            ("hourly", self.hourly),
            ("daily", self.daily),
            ("weekly", self.weekly),
        ]
    }
}

impl ClusterSpec {
    /// Returns true if the cluster file has a rule under `backup.keep`.
    pub fn names_retention(&self) -> bool {
        let is_written = |key: &str| self.written.get(&format!("backup.keep.{key}")).is_some();
        let mut rules = KeepSpec::USUAL.rules().into_iter();
        rules.any(|(key, _)| is_written(key))
    }

    /// Returns the nodes that run the schedule of `backup:`. These are the masters, because only they
    /// have Kubernetes' keys, or the members of an etcd that has no masters.
    pub fn backup_hosts(&self) -> Vec<&MemberSpec> {
        if self.control_planes().next().is_some() {
            self.control_planes().collect()
        } else {
            self.etcd_members().collect()
        }
    }
}
