//! `doctor` and `exporter`: runs the checks of the other commands at once, and ranks what they
//! find.
//!
//! Invariant: a check that can't run is a finding, and keeps no other from running.

mod findings;
mod hosts;
pub mod html;
pub mod metrics;
mod observe;
mod own_kubeconfig;

use std::collections::BTreeMap;

use etcdha_model::counted;
use jiff::Timestamp;
pub use observe::{DoctorRequest, examine};

use crate::cluster::overview::Overview;
use crate::findings::{Danger, Finding, FindingId};

/// All that is known about a cluster at one time.
#[derive(Default)]
pub struct Examination {
    pub name: String,
    /// When the checks started.
    pub at: Timestamp,
    /// `None` if no member answers.
    pub overview: Option<Overview>,
    /// The most dangerous first.
    pub findings: Vec<Finding>,
    /// How many findings were left out because the operator has accepted them.
    pub ignored: usize,
    /// The earliest first.
    pub expiries: Vec<Expiry>,
    /// The last run of each host's snapshot schedule.
    pub snapshots: BTreeMap<String, JobRun>,
    /// The last drill of each host.
    pub drills: BTreeMap<String, JobRun>,
    /// Each member's quota in bytes, by its name in etcd.
    pub quotas: BTreeMap<String, u64>,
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
    fn ignore(&mut self, ids: &[FindingId]) {
        let before = self.findings.len();
        self.findings.retain(|finding| !ids.contains(&finding.id));
        self.ignored = before - self.findings.len();
    }

    /// True if there are only notices.
    pub fn is_healthy(&self) -> bool {
        self.findings.iter().all(|it| it.danger == Danger::Notice)
    }

    /// One line, such as `1 critical finding, 2 warnings`.
    pub fn verdict(&self) -> String {
        let mut parts = Vec::new();
        if self.is_healthy() {
            parts.push("nothing urgent".to_owned());
        }
        let nouns = ["critical finding", "warning", "notice"];
        for (danger, noun) in Danger::ALL.into_iter().zip(nouns) {
            let findings = self.findings.iter();
            match findings.filter(|finding| finding.danger == danger).count() {
                0 => {}
                count => parts.push(counted(count, noun)),
            }
        }
        if self.ignored > 0 {
            parts.push(format!("{} ignored", self.ignored));
        }
        parts.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_finding_is_counted_and_no_longer_decides_the_verdict() {
        let ids = [FindingId::EvenVoters, FindingId::NoDrill];
        let mut found = Examination {
            findings: ids.map(|id| Finding::new(id, "something")).into(),
            ..Examination::default()
        };
        assert_eq!(found.verdict(), "1 warning, 1 notice");
        found.ignore(&[FindingId::EvenVoters, FindingId::Alarm]);
        assert!(found.is_healthy());
        assert_eq!(found.verdict(), "nothing urgent, 1 notice, 1 ignored");
    }
}
