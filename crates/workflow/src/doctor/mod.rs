//! `doctor` and `exporter`: runs the checks of the other commands at once, and ranks what they
//! find.
//!
//! Invariant: a check that can't run is a finding, and keeps no other from running.

mod findings;
mod hosts;
pub mod html;
pub mod metrics;
mod observe;

use std::collections::BTreeMap;

use etcdha_model::counted;
use jiff::Timestamp;
pub use observe::{DoctorRequest, examine};

use crate::cluster::overview::Overview;

/// All that is known about a cluster at one time.
#[derive(Default)]
pub struct Examination {
    pub name: String,
    /// That time.
    pub at: Timestamp,
    /// `None` if no member answers.
    pub overview: Option<Overview>,
    /// The most dangerous first.
    pub findings: Vec<Finding>,
    /// The earliest first.
    pub expiries: Vec<Expiry>,
    /// The last run of each host's snapshot schedule.
    pub snapshots: BTreeMap<String, JobRun>,
    /// The last drill of each host.
    pub drills: BTreeMap<String, JobRun>,
    /// Each member's quota in bytes, by its name in etcd.
    pub quotas: BTreeMap<String, u64>,
}

/// How soon somebody has to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Danger {
    /// Something has stopped working, or data is at stake.
    Critical,
    /// It will, or a safeguard is missing.
    Warning,
    /// It can wait.
    Notice,
}

impl Danger {
    /// All, the highest first.
    pub const ALL: [Self; 3] = [Self::Critical, Self::Warning, Self::Notice];

    /// Its name in all output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// The parts of a cluster. Among equally dangerous findings, likely causes come before their
/// effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// Unfinished runs, and what earlier ones have left.
    Runs,
    /// Certificates and keys.
    Certificates,
    /// Members, quorum, space and releases.
    Etcd,
    /// Apiservers, kubelets and front ends.
    Kubernetes,
    /// Clocks, disks, kernels and ports.
    Hosts,
    /// Schedules and drills.
    Backups,
}

impl Area {
    const ALL: [Self; 6] = [
        Self::Runs,
        Self::Certificates,
        Self::Etcd,
        Self::Kubernetes,
        Self::Hosts,
        Self::Backups,
    ];

    /// Its name in all output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Runs => "runs",
            Self::Certificates => "certificates",
            Self::Etcd => "etcd",
            Self::Kubernetes => "kubernetes",
            Self::Hosts => "hosts",
            Self::Backups => "backups",
        }
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How soon somebody has to act.
    pub danger: Danger,
    /// Where.
    pub area: Area,
    /// What was found.
    pub message: String,
    /// What to do, unless the message or another finding says so.
    pub fix: Option<String>,
}

/// When the first certificate of a file expires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The time.
    pub not_after: Timestamp,
    /// The file's node.
    pub node: String,
    /// Its path there.
    pub path: String,
}

/// A run of a backup job.
#[derive(Clone, Copy, Debug)]
pub struct JobRun {
    /// When it ended.
    pub at: Timestamp,
    /// Whether it succeeded.
    pub succeeded: bool,
}

impl Examination {
    /// True if there are only notices.
    pub fn is_healthy(&self) -> bool {
        self.findings.iter().all(|it| it.danger == Danger::Notice)
    }

    /// One line, such as `1 critical finding, 2 warnings`.
    pub fn verdict(&self) -> String {
        let nouns = Danger::ALL
            .into_iter()
            .zip(["critical finding", "warning", "notice"]);
        let counts = nouns.map(|(danger, noun)| {
            (
                self.findings
                    .iter()
                    .filter(|it| it.danger == danger)
                    .count(),
                noun,
            )
        });
        let counts = counts
            .filter(|(count, _)| *count > 0)
            .map(|(count, noun)| counted(count, noun));
        Vec::from_iter(
            self.is_healthy()
                .then(|| "nothing urgent".to_owned())
                .into_iter()
                .chain(counts),
        )
        .join(", ")
    }
}
