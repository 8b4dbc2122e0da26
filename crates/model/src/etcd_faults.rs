//! Known etcd bugs that affect an operator's data or cluster. Refusals, plans and `status` all use
//! this one table.
//!
//! Source: etcd's `CHANGELOG/CHANGELOG-3.4.md`, `-3.5.md`, `-3.6.md` and `-3.7.md`. Each row names
//! the fix, and the minor releases that received it.

use super::EtcdVersion;

/// A known bug in some etcd releases.
#[derive(Debug, PartialEq, Eq)]
pub struct EtcdFault {
    /// A stable name.
    pub id: &'static str,
    /// What goes wrong, phrased to follow "etcd X".
    pub what: &'static str,
    /// When the bug matters.
    pub scope: FaultScope,
    /// The affected releases.
    pub releases: &'static [PatchRange],
    /// The pull request that fixed it, in etcd's repository.
    pub source: &'static str,
}

/// When a fault matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultScope {
    /// Always: data may be lost without any operator action.
    Data,
    /// Reads may be stale.
    Reads,
    /// Leases, which Kubernetes uses for events and its endpoints.
    Leases,
    /// A learner that was promoted.
    Promotion,
    /// A member that is added, updated or removed.
    Membership,
    /// A member that is defragmented.
    Defragmentation,
    /// A member that restarts after a failure.
    Restart,
}

/// A half-open range of patch releases of one minor version, such as `3.5.1` up to `3.5.20`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PatchRange {
    /// The minor version, such as 5.
    pub minor: u64,
    /// The first patch that has the fault.
    pub from: u64,
    /// The first patch that has the fix.
    pub fixed: u64,
}

const fn range(minor: u64, from: u64, fixed: u64) -> PatchRange {
    PatchRange { minor, from, fixed }
}

/// Promotions are not recorded in the database, which etcd 3.6 starts from.
pub const FORGOTTEN_PROMOTIONS: &str = "forgotten-promotions";

/// A member that stops during a defragmentation applies entries twice.
pub const KILLED_WHILE_DEFRAGMENTING: &str = "killed-while-defragmenting";

/// A dead member has to be removed before another one can be added.
pub const NO_ADDITION_WITH_ONE_DOWN: &str = "no-addition-with-one-down";

/// After an update of its peer URL, a learner is listed as a voter.
pub const UPDATE_PROMOTES: &str = "update-promotes";

/// The first release that repairs the effects of forgotten promotions when a member starts.
pub const PROMOTION_REPAIR_RELEASE: (u64, u64, u64) = (3, 5, 26);

/// Every fault, the most harmful first.
pub const ETCD_FAULTS: [EtcdFault; 14] = [
    EtcdFault {
        id: "silent-corruption",
        what: "may silently lose writes on one member when it is killed",
        scope: FaultScope::Data,
        releases: &[range(5, 0, 3)],
        source: "https://github.com/etcd-io/etcd/pull/13908",
    },
    EtcdFault {
        id: FORGOTTEN_PROMOTIONS,
        what: "does not record promotions where etcd 3.6 looks for them",
        scope: FaultScope::Promotion,
        releases: &[range(5, 1, 20)],
        source: "https://github.com/etcd-io/etcd/pull/19563",
    },
    EtcdFault {
        id: "zombie-members",
        what: "may keep removed members in its database, and they return with etcd 3.6",
        scope: FaultScope::Membership,
        releases: &[range(5, 0, 26)],
        source: "https://github.com/etcd-io/etcd/pull/20995",
    },
    EtcdFault {
        id: KILLED_WHILE_DEFRAGMENTING,
        what: "may end up at another revision than the others if it stops while it is defragmented",
        scope: FaultScope::Defragmentation,
        releases: &[range(5, 0, 6)],
        source: "https://github.com/etcd-io/etcd/pull/14733",
    },
    EtcdFault {
        id: "defragmented-while-catching-up",
        what: "may corrupt its data if it is defragmented while it receives a snapshot",
        scope: FaultScope::Defragmentation,
        releases: &[range(4, 0, 38), range(5, 0, 23), range(6, 0, 5)],
        source: "https://github.com/etcd-io/etcd/pull/20653",
    },
    EtcdFault {
        id: "leases-revoked-by-old-leader",
        what: "may revoke leases that are still in use after a change of leader",
        scope: FaultScope::Leases,
        releases: &[range(4, 0, 31), range(5, 0, 13)],
        source: "https://github.com/etcd-io/etcd/pull/17425",
    },
    EtcdFault {
        id: "revoked-leases-renewed",
        what: "may report a lease as renewed although it no longer exists",
        scope: FaultScope::Leases,
        releases: &[range(4, 0, 38), range(5, 0, 23), range(6, 0, 5)],
        source: "https://github.com/etcd-io/etcd/pull/20616",
    },
    EtcdFault {
        id: "stale-reads",
        what: "may answer a linearizable read with old data after its process was paused",
        scope: FaultScope::Reads,
        releases: &[range(4, 0, 42), range(5, 0, 28), range(6, 0, 9)],
        source: "https://github.com/etcd-io/etcd/pull/21421",
    },
    EtcdFault {
        id: "promotion-by-follower",
        what: "promotes learners only through the leader while authentication is on",
        scope: FaultScope::Membership,
        releases: &[range(5, 0, 28), range(6, 0, 6)],
        source: "https://github.com/etcd-io/etcd/pull/21494",
    },
    EtcdFault {
        id: NO_ADDITION_WITH_ONE_DOWN,
        what: "accepts no new member while another one is down, even with a quorum",
        scope: FaultScope::Membership,
        releases: &[range(5, 0, 30), range(6, 0, 11)],
        source: "https://github.com/etcd-io/etcd/pull/21669",
    },
    EtcdFault {
        id: UPDATE_PROMOTES,
        what: "lists a learner as a voter once its URLs are updated, although it has no vote",
        scope: FaultScope::Membership,
        releases: &[range(5, 0, 31), range(6, 0, 12)],
        source: "https://github.com/etcd-io/etcd/pull/21737",
    },
    EtcdFault {
        id: "received-snapshot-not-synced",
        what: "may lose a snapshot that it has just received from the leader if the power fails",
        scope: FaultScope::Restart,
        releases: &[range(6, 0, 15), range(7, 0, 2)],
        source: "https://github.com/etcd-io/etcd/pull/22401",
    },
    EtcdFault {
        id: "forced-cluster-behind-database",
        what: "ruins a member whose database is ahead of its log when started with `--force-new-cluster`",
        scope: FaultScope::Restart,
        releases: &[range(5, 0, 36), range(6, 0, 17), range(7, 0, 4)],
        source: "https://github.com/etcd-io/etcd/pull/22686",
    },
    EtcdFault {
        id: "promotion-replay",
        what: "may fail to start while it replays the promotion of a learner",
        scope: FaultScope::Restart,
        releases: &[range(6, 0, 4)],
        source: "https://github.com/etcd-io/etcd/pull/20387",
    },
];

impl EtcdFault {
    /// True if `version` has this fault.
    pub fn affects(&self, version: &EtcdVersion) -> bool {
        let (major, minor) = version.minor();
        let mut ranges = self.releases.iter();
        ranges.any(|range| {
            major == 3
                && minor == range.minor
                && (range.from..range.fixed).contains(&version.patch())
        })
    }
}

impl EtcdVersion {
    /// True if a member of this release that is killed at any moment has all acknowledged writes
    /// when it starts again. Besides the faults in this list, a single member before 3.4.21 and
    /// 3.5.5 acknowledged a write before it was in the log
    /// (<https://github.com/etcd-io/etcd/issues/14370>).
    pub fn survives_kill(&self) -> bool {
        let is_about_kills = |fault: &EtcdFault| {
            fault.scope == FaultScope::Data || fault.id == KILLED_WHILE_DEFRAGMENTING
        };
        self.at_least(3, 4, 21) && !self.faults().any(is_about_kills)
    }

    /// Returns the known faults of this release.
    pub fn faults(&self) -> impl Iterator<Item = &'static EtcdFault> {
        ETCD_FAULTS.iter().filter(|fault| fault.affects(self))
    }

    /// Returns the first patch release of a minor one that has none of the known faults.
    pub fn without_known_faults((major, minor): (u64, u64)) -> Self {
        let ranges = ETCD_FAULTS.iter().flat_map(|fault| fault.releases);
        let fixed = ranges
            .filter(|range| range.minor == minor)
            .map(|range| range.fixed);
        Self::new(major, minor, fixed.max().unwrap_or(0))
    }

    /// True if this release has the fault `id`.
    pub fn has_fault(&self, id: &str) -> bool {
        self.faults().any(|fault| fault.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> EtcdVersion {
        text.parse().unwrap()
    }

    #[test]
    fn only_releases_without_a_known_loss_survive_a_kill() {
        let survives = |text| version(text).survives_kill();
        assert!(
            ["3.4.21", "3.5.6", "3.6.0", "3.7.1"]
                .into_iter()
                .all(survives)
        );
        assert!(!["3.4.20", "3.5.0", "3.5.5"].into_iter().any(survives));
    }

    #[test]
    fn promotions_are_forgotten_from_3_5_1_to_3_5_19() {
        for (release, forgets) in [
            ("3.4.23", false),
            ("3.5.0", false),
            ("3.5.1", true),
            ("3.5.19", true),
            ("3.5.20", false),
            ("3.6.1", false),
        ] {
            let found = version(release).has_fault(FORGOTTEN_PROMOTIONS);
            assert_eq!(found, forgets, "{release}");
        }
    }

    #[test]
    fn the_docs_list_every_fault() {
        let page = include_str!("../../../docs/reference/releases.md");
        for fault in &ETCD_FAULTS {
            let ranges = fault.releases.iter();
            let releases: Vec<_> = ranges
                .map(|range| {
                    let (minor, last) = (range.minor, range.fixed - 1);
                    format!("3.{minor}.{} to 3.{minor}.{last}", range.from)
                })
                .collect();
            let row = format!(
                "| {} | {} | [change]({}) |",
                releases.join(", "),
                fault.what,
                fault.source
            );
            assert!(
                page.contains(&row),
                "missing in docs/reference/releases.md:\n{row}"
            );
        }
    }

    #[test]
    fn faults_have_unique_ids_releases_and_a_source() {
        let mut ids: Vec<_> = ETCD_FAULTS.iter().map(|fault| fault.id).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), ETCD_FAULTS.len());
        for fault in &ETCD_FAULTS {
            assert!(!fault.releases.is_empty(), "{}", fault.id);
            assert!(
                fault.releases.iter().all(|range| range.from < range.fixed),
                "{}",
                fault.id
            );
            let pull = "https://github.com/etcd-io/etcd/pull/";
            assert!(fault.source.starts_with(pull), "{}", fault.id);
        }
        for fixed in ["3.5.36", "3.6.17", "3.7.4"] {
            assert_eq!(version(fixed).faults().count(), 0, "{fixed}");
        }
        assert_eq!(version("3.7.1").faults().count(), 2);
    }
}
