//! Measures how long some work takes, and how much of that time the machine's processors are busy.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

pub(super) struct Stopwatch {
    begin: Instant,
    ticks: Ticks,
}

/// What a [`Stopwatch`] has measured.
pub(super) struct Reading {
    pub(super) time: Duration,
    /// The busy time of the average processor. No order of the same work could take less.
    pub(super) busy: Duration,
}

/// The clock ticks of all processors since the machine has booted.
#[derive(Debug, PartialEq)]
struct Ticks {
    all: f64,
    idle: f64,
}

impl Ticks {
    fn now() -> Result<Self> {
        Self::parse(&fs::read_to_string("/proc/stat")?).context("/proc/stat has no processor times")
    }

    /// The columns are user, nice, system, idle, iowait, irq, softirq and steal. Later ones repeat these.
    fn parse(stat: &str) -> Option<Self> {
        let columns = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<f64> = columns.map(|it| it.parse().ok()).collect::<Option<_>>()?;
        Some(Self {
            all: ticks.iter().sum(),
            idle: ticks.get(3..5)?.iter().sum(),
        })
    }
}

impl Stopwatch {
    pub(super) fn start() -> Result<Self> {
        Ok(Self {
            ticks: Ticks::now()?,
            begin: Instant::now(),
        })
    }

    pub(super) fn read(&self) -> Result<Reading> {
        let (time, now) = (self.begin.elapsed(), Ticks::now()?);
        let idle = (now.idle - self.ticks.idle) / (now.all - self.ticks.all).max(1.0);
        Ok(Reading {
            time,
            busy: time.mul_f64((1.0 - idle).max(0.0)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_disk_is_idle_and_guests_are_not_counted_twice() {
        let ticks = Ticks::parse("cpu  1 2 4 8 16 32 64 128 256 512\ncpu0 1 2");
        let (all, idle) = (255.0, 24.0);
        assert_eq!(ticks, Some(Ticks { all, idle }));
        assert_eq!(Ticks::parse("cpu 1 2"), None);
    }
}
