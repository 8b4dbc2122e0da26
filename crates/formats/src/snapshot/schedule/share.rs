//! Lets several hosts save to one store by giving each its own seconds for snapshot names.
//!
//! A store can't refuse a name that is being uploaded, so two jobs that began in the same second
//! would overwrite each other's snapshot and record.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;

/// One of several jobs, written `2/3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    number: u8,
    jobs: u8,
}

impl Share {
    /// Returns job `number` of `jobs`, counted from 1.
    pub fn new(number: usize, jobs: usize) -> Option<Self> {
        let (number, jobs) = (u8::try_from(number).ok()?, u8::try_from(jobs).ok()?);
        (1..=jobs)
            .contains(&number)
            .then_some(Self { number, jobs })
    }

    /// Returns how many jobs save to the store.
    pub fn jobs(self) -> usize {
        self.jobs.into()
    }

    /// True if this job, and no other, may begin in this second.
    pub fn may_begin(self, now: Timestamp) -> bool {
        now.as_second().rem_euclid(self.jobs.into()) + 1 == i64::from(self.number)
    }
}

impl FromStr for Share {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('/');
        parts
            .and_then(|(number, jobs)| Self::new(number.parse().ok()?, jobs.parse().ok()?))
            .ok_or("expected this job's number and the number of jobs, such as 2/3")
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.jobs)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_second_belongs_to_exactly_one_job(second in 0i64..4_000_000_000, jobs in 1usize..10) {
            let now = Timestamp::from_second(second).unwrap();
            let shares: Vec<_> = (1..=jobs).map(|it| Share::new(it, jobs).unwrap()).collect();
            prop_assert_eq!(shares.iter().filter(|it| it.may_begin(now)).count(), 1);
            for share in shares {
                prop_assert_eq!(share.to_string().parse(), Ok(share));
            }
        }
    }

    #[test]
    fn a_number_outside_the_jobs_is_rejected() {
        for text in ["", "3", "0/3", "4/3", "1/0", "1/300", "a/b"] {
            assert!(text.parse::<Share>().is_err(), "{text}");
        }
    }
}
