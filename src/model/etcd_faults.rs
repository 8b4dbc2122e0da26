//! What releases of etcd do wrong, where an operator's data or cluster is concerned: the one table that
//! refusals, plans and `status` read.
//!
//! Source: etcd's `CHANGELOG/CHANGELOG-3.4.md`, `-3.5.md` and `-3.6.md`; each row names the change that mended
//! it. A minor release that is not named in a row does not have the fault.

use super::EtcdVersion;

/// Something that some releases do wrong.
#[derive(Debug, PartialEq, Eq)]
pub struct EtcdFault {
    /// A stable name.
    pub id: &'static str,
    /// What goes wrong, to be read after "etcd X".
    pub what: &'static str,
    /// Who has to know.
    pub concerns: Concern,
    /// The releases that have it.
    pub releases: &'static [Span],
    /// The change that mended it, in etcd's repository.
    pub source: &'static str,
}

/// When a fault matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// Always: data may be lost while nobody does anything.
    Data,
    /// Reads may be old.
    Reads,
    /// Leases, which Kubernetes uses for events and its endpoints.
    Leases,
    /// A learner that was promoted.
    Promotion,
    /// A member that is added, updated or removed.
    Membership,
    /// A member that is defragmented.
    Defragmentation,
}

/// Releases of one minor version, from one patch to before another: `3.5.1` to before `3.5.20`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The minor version, such as 5.
    pub minor: u64,
    /// The first patch that has the fault.
    pub from: u64,
    /// The first patch that is mended.
    pub mended: u64,
}

const fn span(minor: u64, from: u64, mended: u64) -> Span {
    Span {
        minor,
        from,
        mended,
    }
}

/// A promotion is lost in the database, which etcd 3.6 starts from.
pub const FORGOTTEN_PROMOTIONS: &str = "forgotten-promotions";

/// A dead member has to be removed before another one can be added.
pub const NO_ADDITION_WITH_ONE_DOWN: &str = "no-addition-with-one-down";

/// A learner gets a vote together with a new peer URL.
pub const UPDATE_PROMOTES: &str = "update-promotes";

/// The release that repairs what forgotten promotions have left, as members start with it.
pub const HEALS_PROMOTIONS: (u64, u64, u64) = (3, 5, 26);

/// Every fault, the most harmful first.
pub const ETCD_FAULTS: [EtcdFault; 11] = [
    EtcdFault {
        id: "silent-corruption",
        what: "may silently lose writes on one member when it is killed",
        concerns: Concern::Data,
        releases: &[span(5, 0, 3)],
        source: "https://github.com/etcd-io/etcd/pull/13908",
    },
    EtcdFault {
        id: FORGOTTEN_PROMOTIONS,
        what: "does not record promotions where etcd 3.6 looks for them",
        concerns: Concern::Promotion,
        releases: &[span(5, 1, 20)],
        source: "https://github.com/etcd-io/etcd/pull/19563",
    },
    EtcdFault {
        id: "zombie-members",
        what: "may keep removed members in its database, and they return with etcd 3.6",
        concerns: Concern::Membership,
        releases: &[span(5, 0, 26)],
        source: "https://github.com/etcd-io/etcd/pull/20995",
    },
    EtcdFault {
        id: "killed-while-defragmenting",
        what: "may end up at another revision than the others if it stops while it is defragmented",
        concerns: Concern::Defragmentation,
        releases: &[span(5, 0, 6)],
        source: "https://github.com/etcd-io/etcd/pull/14733",
    },
    EtcdFault {
        id: "defragmented-while-catching-up",
        what: "may corrupt its data if it is defragmented while it receives a snapshot",
        concerns: Concern::Defragmentation,
        releases: &[span(4, 0, 38), span(5, 0, 23), span(6, 0, 5)],
        source: "https://github.com/etcd-io/etcd/pull/20653",
    },
    EtcdFault {
        id: "leases-revoked-by-old-leader",
        what: "may revoke leases that are still in use after a change of leader",
        concerns: Concern::Leases,
        releases: &[span(4, 0, 31), span(5, 0, 13)],
        source: "https://github.com/etcd-io/etcd/pull/17425",
    },
    EtcdFault {
        id: "revoked-leases-renewed",
        what: "may report a lease as renewed although it no longer exists",
        concerns: Concern::Leases,
        releases: &[span(4, 0, 38), span(5, 0, 23), span(6, 0, 5)],
        source: "https://github.com/etcd-io/etcd/pull/20616",
    },
    EtcdFault {
        id: "stale-reads",
        what: "may answer a linearizable read with old data after its process was paused",
        concerns: Concern::Reads,
        releases: &[span(4, 0, 42), span(5, 0, 28), span(6, 0, 9)],
        source: "https://github.com/etcd-io/etcd/pull/21421",
    },
    EtcdFault {
        id: "promotion-by-follower",
        what: "promotes learners only through the leader while authentication is on",
        concerns: Concern::Membership,
        releases: &[span(5, 0, 28), span(6, 0, 6)],
        source: "https://github.com/etcd-io/etcd/pull/21494",
    },
    EtcdFault {
        id: NO_ADDITION_WITH_ONE_DOWN,
        what: "accepts no new member while another one is down, even with a quorum",
        concerns: Concern::Membership,
        releases: &[span(5, 0, 30), span(6, 0, 11)],
        source: "https://github.com/etcd-io/etcd/pull/21669",
    },
    EtcdFault {
        id: UPDATE_PROMOTES,
        what: "turns a learner into a voting member when its URLs are updated",
        concerns: Concern::Membership,
        releases: &[span(5, 0, 31), span(6, 0, 12)],
        source: "https://github.com/etcd-io/etcd/pull/21737",
    },
];

impl EtcdFault {
    /// True for a release that has it.
    pub fn affects(&self, version: &EtcdVersion) -> bool {
        let (major, minor) = version.minor();
        let mut spans = self.releases.iter();
        spans.any(|span| {
            major == 3 && minor == span.minor && (span.from..span.mended).contains(&version.patch())
        })
    }
}

impl EtcdVersion {
    /// What this release does wrong.
    pub fn faults(&self) -> impl Iterator<Item = &'static EtcdFault> {
        ETCD_FAULTS.iter().filter(|fault| fault.affects(self))
    }

    /// True where it has the fault of this name.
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
    fn the_page_has_every_row() {
        let page = include_str!("../../docs/etcd-releases.md");
        for fault in &ETCD_FAULTS {
            let spans = fault.releases.iter();
            let releases: Vec<_> = spans
                .map(|span| {
                    let (minor, last) = (span.minor, span.mended - 1);
                    format!("3.{minor}.{} to 3.{minor}.{last}", span.from)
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
                "missing in docs/etcd-releases.md:\n{row}"
            );
        }
    }

    #[test]
    fn rows_are_told_apart_and_name_releases_and_their_source() {
        let mut ids: Vec<_> = ETCD_FAULTS.iter().map(|fault| fault.id).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), ETCD_FAULTS.len());
        for fault in &ETCD_FAULTS {
            assert!(!fault.releases.is_empty(), "{}", fault.id);
            assert!(
                fault.releases.iter().all(|span| span.from < span.mended),
                "{}",
                fault.id
            );
            let pull = "https://github.com/etcd-io/etcd/pull/";
            assert!(fault.source.starts_with(pull), "{}", fault.id);
        }
        assert_eq!(version("3.5.33").faults().count(), 0);
        assert_eq!(version("3.6.14").faults().count(), 0);
    }
}
