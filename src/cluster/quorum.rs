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

/// The voting members as they stand: all that are listed, and those that answer and reach a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Voting members.
    pub voters: usize,
    /// Those of them that work.
    pub healthy: usize,
}

/// What a change of membership would do to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Danger {
    /// No write is possible even before it, so etcd would not make it.
    NoQuorum,
    /// Nobody would be left.
    LastMember,
    /// Writes would end with it.
    EndsWrites,
    /// Writes would end with the next failure, and would not have before.
    NoneMayFail,
    /// One of the two, once the members have failed that are about to.
    AboutToFail,
}

/// How a voting member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It works.
    Well,
    /// It works, on a node that is cordoned or not ready: a reboot or a crash usually follows.
    Shaky,
    /// It does not work.
    Down,
}

/// What happens to a voting member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shift {
    /// It gets its vote.
    Joins,
    /// It is removed.
    Leaves,
    /// It is away for a moment, and still counts.
    Restarts,
}

impl Shift {
    /// Judges it for one member beside the other voters.
    ///
    /// # Errors
    /// The worst that it would do.
    pub fn judge(self, own: Condition, others: &[Condition]) -> Result<(), Danger> {
        let verdict = |works: fn(Condition) -> bool| {
            let absent = Standing {
                voters: others.len(),
                healthy: others.iter().filter(|other| works(**other)).count(),
            };
            let present = absent.with(works(own));
            match self {
                Self::Joins => absent.allows(present),
                Self::Leaves => present.allows(absent),
                Self::Restarts => present.allows(absent.with(false)),
            }
        };
        let now = verdict(|it| it != Condition::Down);
        // To do without one that is about to fail anyway makes nothing worse.
        if own != Condition::Well || self == Self::Joins {
            return now;
        }
        match (now, verdict(|it| it == Condition::Well)) {
            (Ok(()), Err(_))
            | (Err(Danger::NoneMayFail), Err(Danger::EndsWrites | Danger::NoQuorum)) => {
                Err(Danger::AboutToFail)
            }
            _ => now,
        }
    }
}

impl Standing {
    /// The majority that is needed.
    pub fn quorum(self) -> Quorum {
        Quorum {
            voters: self.voters,
        }
    }

    /// How many of those that work may fail while writes go on; none where there are no writes.
    pub fn spare(self) -> Option<usize> {
        self.healthy.checked_sub(self.quorum().needed())
    }

    /// With one voter more.
    pub fn with(self, is_healthy: bool) -> Self {
        Self {
            voters: self.voters + 1,
            healthy: self.healthy + usize::from(is_healthy),
        }
    }

    /// Once one voter is gone for good.
    pub fn without(self, is_healthy: bool) -> Self {
        Self {
            voters: self.voters.saturating_sub(1),
            healthy: self.healthy.saturating_sub(usize::from(is_healthy)),
        }
    }

    /// Judges a change that ends so. etcd itself is less strict: it looks at the moment of the change, not at the failure that
    /// may follow.
    ///
    /// # Errors
    /// What it would do.
    fn allows(self, after: Self) -> Result<(), Danger> {
        match (self.spare(), after.spare()) {
            (None, _) => Err(Danger::NoQuorum),
            _ if after.voters == 0 => Err(Danger::LastMember),
            (_, None) => Err(Danger::EndsWrites),
            (Some(1..), Some(0)) => Err(Danger::NoneMayFail),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Condition::{Down, Shaky, Well};
    use super::*;

    const CONDITIONS: [Condition; 6] = [Well, Well, Well, Well, Shaky, Down];

    #[test]
    fn a_member_that_is_about_to_fail_may_go_and_keeps_the_others_in_place() {
        let about_to = Err(Danger::AboutToFail);
        assert_eq!(Shift::Leaves.judge(Shaky, &[Well; 4]), Ok(()));
        assert_eq!(Shift::Leaves.judge(Down, &[Shaky; 2]), Ok(()));
        assert_eq!(
            Shift::Leaves.judge(Well, &[Shaky, Well, Well, Well]),
            about_to
        );
        assert_eq!(Shift::Restarts.judge(Shaky, &[Well; 4]), Ok(()));
        assert_eq!(Shift::Restarts.judge(Well, &[Shaky, Well]), about_to);
        assert_eq!(
            Shift::Restarts.judge(Well, &[Shaky, Well, Well, Well]),
            about_to
        );
    }

    /// True where a majority of these voters works.
    fn writes(voters: &[bool]) -> bool {
        let healthy = voters.iter().filter(|is_healthy| **is_healthy).count();
        healthy * 2 > voters.len()
    }

    fn standing(voters: &[bool]) -> Standing {
        Standing {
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
            let after = standing(&voters).without(left.remove(leaving));
            prop_assert_eq!(after, standing(&left));
            let bore_a_failure = failures(&voters).all(|failed| writes(&failed));
            let bears_a_failure = failures(&left).all(|failed| writes(&failed));
            match standing(&voters).allows(after) {
                Ok(()) => prop_assert!(writes(&left) && (bears_a_failure || !bore_a_failure)),
                Err(Danger::NoneMayFail) => prop_assert!(bore_a_failure && !bears_a_failure),
                Err(Danger::LastMember) => prop_assert!(left.is_empty()),
                Err(Danger::NoQuorum) => prop_assert!(!writes(&voters)),
                Err(Danger::EndsWrites | Danger::AboutToFail) => prop_assert!(!writes(&left)),
            }
        }

        #[test]
        fn no_change_that_is_allowed_costs_the_quorum_whoever_fails_next(
            others in prop::collection::vec(0..CONDITIONS.len(), 0..8),
            own in 0..CONDITIONS.len(),
            shift in prop::sample::select(&[Shift::Joins, Shift::Leaves, Shift::Restarts][..]),
        ) {
            let others: Vec<_> = others.into_iter().map(|it| CONDITIONS[it]).collect();
            let own = CONDITIONS[own];
            if shift.judge(own, &others).is_err() {
                return Ok(());
            }
            for have_shaky_failed in [false, true] {
                let works = |it| it == Well || (it == Shaky && !have_shaky_failed);
                let absent: Vec<_> = others.iter().copied().map(works).collect();
                let with = |own| [&absent[..], &[own]].concat();
                let (before, after) = match shift {
                    // A node that joins is often not ready yet.
                    Shift::Joins => (absent.clone(), with(own != Down)),
                    Shift::Leaves => (with(works(own)), absent.clone()),
                    Shift::Restarts => (with(works(own)), with(false)),
                };
                if have_shaky_failed && shift == Shift::Joins && own == Down {
                    continue;
                }
                let bears_one = |all: &[bool]| writes(all) && failures(all).all(|it| writes(&it));
                prop_assert!(writes(&after) || (have_shaky_failed && !writes(&before)));
                prop_assert!(bears_one(&after) || !bears_one(&before));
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
