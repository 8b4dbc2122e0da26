//! How many voting members must agree, and how many may fail.

/// The arithmetic of a majority among `voters` voting members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// Voting members, reachable or not. Learners do not count.
    pub voters: usize,
}

impl Quorum {
    /// Members that must agree before a write is acknowledged.
    pub fn needed(self) -> usize {
        self.voters / 2 + 1
    }

    /// Members that may fail while writes go on.
    pub fn tolerates(self) -> usize {
        self.voters - self.needed().min(self.voters)
    }

    /// True while `healthy` members suffice.
    pub fn holds_with(self, healthy: usize) -> bool {
        healthy >= self.needed()
    }

    /// The quorum after one more voter.
    pub fn grown(self) -> Self {
        Self {
            voters: self.voters + 1,
        }
    }
}

/// The number of listed voters, and of those that answer and reach a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    /// Voting members.
    pub voters: usize,
    /// Healthy voting members.
    pub healthy: usize,
}

/// How a membership change would endanger the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRisk {
    /// The cluster has no quorum even now, so etcd would not apply the change.
    NoQuorum,
    /// No member would be left.
    LastMember,
    /// The change would lose the quorum.
    LosesQuorum,
    /// The change would reduce the fault tolerance to zero.
    NoFaultTolerance,
    /// One of the previous two would happen once the at-risk members fail.
    MembersAtRisk,
}

/// The health of a voting member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterHealth {
    Healthy,
    /// It is healthy, but its node is cordoned or not ready: a reboot or a crash usually follows.
    AtRisk,
    /// It is unhealthy.
    Down,
}

/// A change to a voting member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// It becomes a voter.
    Join,
    /// It is removed.
    Leave,
    /// It is briefly down, but still counts as a voter.
    Restart,
}

impl MembershipChange {
    /// Checks this change for a member in condition `own`, given the other voters.
    ///
    /// # Errors
    /// The worst risk that it carries.
    pub(crate) fn check(self, own: VoterHealth, others: &[VoterHealth]) -> Result<(), QuorumRisk> {
        let verdict = |works: fn(VoterHealth) -> bool| {
            let absent = QuorumStatus {
                voters: others.len(),
                healthy: others.iter().filter(|other| works(**other)).count(),
            };
            let present = absent.with(works(own));
            match self {
                Self::Join => absent.allows(present),
                Self::Leave => present.allows(absent),
                Self::Restart => present.allows(absent.with(false)),
            }
        };
        let now = verdict(|it| it != VoterHealth::Down);
        // Doing without a member that is at risk or down anyway makes nothing worse.
        if own != VoterHealth::Healthy || self == Self::Join {
            return now;
        }
        match (now, verdict(|it| it == VoterHealth::Healthy)) {
            (Ok(()), Err(_))
            | (
                Err(QuorumRisk::NoFaultTolerance),
                Err(QuorumRisk::LosesQuorum | QuorumRisk::NoQuorum),
            ) => Err(QuorumRisk::MembersAtRisk),
            _ => now,
        }
    }
}

impl QuorumStatus {
    /// The majority that is needed.
    pub fn quorum(self) -> Quorum {
        Quorum {
            voters: self.voters,
        }
    }

    /// How many healthy voters may fail without losing the quorum; `None` if it is already lost.
    pub fn fault_tolerance(self) -> Option<usize> {
        self.healthy.checked_sub(self.quorum().needed())
    }

    /// The status after adding a voter.
    pub fn with(self, is_healthy: bool) -> Self {
        Self {
            voters: self.voters + 1,
            healthy: self.healthy + usize::from(is_healthy),
        }
    }

    /// The status after removing a voter.
    pub fn without(self, is_healthy: bool) -> Self {
        Self {
            voters: self.voters.saturating_sub(1),
            healthy: self.healthy.saturating_sub(usize::from(is_healthy)),
        }
    }

    /// Checks a change that results in `after`. etcd itself is less strict: it considers only the
    /// moment of the change, not a failure that may follow.
    ///
    /// # Errors
    /// The risk that it carries.
    fn allows(self, after: Self) -> Result<(), QuorumRisk> {
        match (self.fault_tolerance(), after.fault_tolerance()) {
            (None, _) => Err(QuorumRisk::NoQuorum),
            _ if after.voters == 0 => Err(QuorumRisk::LastMember),
            (_, None) => Err(QuorumRisk::LosesQuorum),
            (Some(1..), Some(0)) => Err(QuorumRisk::NoFaultTolerance),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::VoterHealth::{AtRisk, Down, Healthy};
    use super::*;

    const CONDITIONS: [VoterHealth; 6] = [Healthy, Healthy, Healthy, Healthy, AtRisk, Down];

    #[test]
    fn a_member_that_is_about_to_fail_may_go_and_keeps_the_others_in_place() {
        let about_to = Err(QuorumRisk::MembersAtRisk);
        assert_eq!(MembershipChange::Leave.check(AtRisk, &[Healthy; 4]), Ok(()));
        assert_eq!(MembershipChange::Leave.check(Down, &[AtRisk; 2]), Ok(()));
        assert_eq!(
            MembershipChange::Leave.check(Healthy, &[AtRisk, Healthy, Healthy, Healthy]),
            about_to
        );
        assert_eq!(
            MembershipChange::Restart.check(AtRisk, &[Healthy; 4]),
            Ok(())
        );
        assert_eq!(
            MembershipChange::Restart.check(Healthy, &[AtRisk, Healthy]),
            about_to
        );
        assert_eq!(
            MembershipChange::Restart.check(Healthy, &[AtRisk, Healthy, Healthy, Healthy]),
            about_to
        );
    }

    /// Returns true if a majority of these voters is healthy.
    fn writes(voters: &[bool]) -> bool {
        let healthy = voters.iter().filter(|is_healthy| **is_healthy).count();
        healthy * 2 > voters.len()
    }

    fn status_of(voters: &[bool]) -> QuorumStatus {
        QuorumStatus {
            voters: voters.len(),
            healthy: voters.iter().filter(|is_healthy| **is_healthy).count(),
        }
    }

    /// Every way in which one more of them fails.
    fn failures(voters: &[bool]) -> impl Iterator<Item = Vec<bool>> {
        (0..voters.len())
            .filter(|&index| voters[index])
            .map(|index| {
                let mut failed = voters.to_vec();
                failed[index] = false;
                failed
            })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100_000))]

        #[test]
        fn no_removal_that_is_allowed_leaves_a_cluster_that_the_next_failure_stops(
            voters in prop::collection::vec(prop::bool::weighted(0.8), 1..10),
            leaving in any::<prop::sample::Index>(),
        ) {
            let leaving = leaving.index(voters.len());
            let mut left = voters.clone();
            let after = status_of(&voters).without(left.remove(leaving));
            prop_assert_eq!(after, status_of(&left));
            let tolerated_a_failure = failures(&voters).all(|failed| writes(&failed));
            let tolerates_a_failure = failures(&left).all(|failed| writes(&failed));
            match status_of(&voters).allows(after) {
                Ok(()) => prop_assert!(writes(&left) && (tolerates_a_failure || !tolerated_a_failure)),
                Err(QuorumRisk::NoFaultTolerance) => prop_assert!(tolerated_a_failure && !tolerates_a_failure),
                Err(QuorumRisk::LastMember) => prop_assert!(left.is_empty()),
                Err(QuorumRisk::NoQuorum) => prop_assert!(!writes(&voters)),
                Err(QuorumRisk::LosesQuorum | QuorumRisk::MembersAtRisk) => prop_assert!(!writes(&left)),
            }
        }

        #[test]
        fn no_change_that_is_allowed_costs_the_quorum_whoever_fails_next(
            others in prop::collection::vec(0..CONDITIONS.len(), 0..8),
            own in 0..CONDITIONS.len(),
            change in prop::sample::select(&[MembershipChange::Join, MembershipChange::Leave, MembershipChange::Restart][..]),
        ) {
            let others: Vec<_> = others.into_iter().map(|it| CONDITIONS[it]).collect();
            let own = CONDITIONS[own];
            if change.check(own, &others).is_err() {
                return Ok(());
            }
            for at_risk_failed in [false, true] {
                let works = |it| it == Healthy || (it == AtRisk && !at_risk_failed);
                let absent: Vec<_> = others.iter().copied().map(works).collect();
                let with = |own| [&absent[..], &[own]].concat();
                let (before, after) = match change {
                    // A node that joins is often not ready yet.
                    MembershipChange::Join => (absent.clone(), with(own != Down)),
                    MembershipChange::Leave => (with(works(own)), absent.clone()),
                    MembershipChange::Restart => (with(works(own)), with(false)),
                };
                if at_risk_failed && change == MembershipChange::Join && own == Down {
                    continue;
                }
                let tolerates_one = |all: &[bool]| writes(all) && failures(all).all(|it| writes(&it));
                prop_assert!(writes(&after) || (at_risk_failed && !writes(&before)));
                prop_assert!(tolerates_one(&after) || !tolerates_one(&before));
            }
        }
    }

    #[test]
    fn an_even_number_of_voters_tolerates_no_more_than_one_less() {
        let table = [
            (1, 1, 0),
            (2, 2, 0),
            (3, 2, 1),
            (4, 3, 1),
            (5, 3, 2),
            (7, 4, 3),
        ];
        for (voters, needed, tolerates) in table {
            let quorum = Quorum { voters };
            assert_eq!(
                (quorum.needed(), quorum.tolerates()),
                (needed, tolerates),
                "{voters}"
            );
            assert!(quorum.holds_with(needed) && !quorum.holds_with(needed - 1));
        }
    }
}
