//! Sums up rounds that vary widely. Each round measures both candidates one after the other, so the
//! ratio within a round depends less on the machine's load than either time does.

use std::fmt;
use std::time::{Duration, Instant};

/// etcdha's time divided by that of the comparison, for each round, in ascending order.
pub(super) struct Ratios(Vec<f64>);

impl Ratios {
    /// Takes etcdha's time and that of the comparison for each round.
    pub(super) fn of(rounds: impl Iterator<Item = (Duration, Duration)>) -> Self {
        let ratio = |(own, peer): (Duration, Duration)| {
            own.as_secs_f64() / peer.as_secs_f64().max(f64::MIN_POSITIVE)
        };
        let mut ratios = Vec::from_iter(rounds.map(ratio));
        ratios.sort_by(f64::total_cmp);
        Self(ratios)
    }

    /// Returns the median. Of an even number of rounds, it is the upper of the middle two.
    pub(super) fn median(&self) -> f64 {
        self.0.get(self.0.len() / 2).copied().unwrap_or(f64::NAN)
    }
}

impl fmt::Display for Ratios {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [least, most] = [self.0.first(), self.0.last()].map(|it| it.unwrap_or(&f64::NAN));
        write!(f, "{:.2}x ({least:.2}x to {most:.2}x)", self.median())
    }
}

/// The times of one candidate in all rounds.
#[derive(Default)]
pub(super) struct Times(pub(super) Vec<Duration>);

impl Times {
    /// Returns the median. Of an even number of rounds, it is the upper of the middle two.
    pub(super) fn median(&self) -> Duration {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or_default()
    }

    /// Returns the ratios to the times of the comparison in the same rounds.
    pub(super) fn against(&self, peer: &Self) -> Ratios {
        Ratios::of(self.0.iter().copied().zip(peer.0.iter().copied()))
    }
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let median = self.median().as_secs_f64();
        let [least, most] = [self.0.iter().min(), self.0.iter().max()]
            .map(|time| time.map_or(f64::NAN, Duration::as_secs_f64));
        write!(f, "{median:.2} s ({least:.2} to {most:.2})")
    }
}

/// Returns how long some work takes.
pub(super) fn timed<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<Duration> {
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_that_of_the_ratios_and_not_the_ratio_of_the_medians() {
        let rounds = [(1, 2), (9, 10), (4, 1)]
            .map(|(own, peer)| (Duration::from_secs(own), Duration::from_secs(peer)));
        assert_eq!(
            Ratios::of(rounds.into_iter()).to_string(),
            "0.90x (0.50x to 4.00x)"
        );
    }
}
