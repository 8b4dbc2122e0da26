//! The health state machine of one server.

use std::time::Duration;

use super::{MAX_RISE, Moment, Policy};

/// The outcome of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A successful response.
    Good,
    /// The server is alive but not ready.
    Unready(String),
    /// No response, or none that can be trusted.
    Dead(String),
}

/// A manual drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ManualDrain {
    /// When the controller learned of it.
    since: Moment,
    /// How long it had already lasted at that time.
    already: Duration,
}

/// The health of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Not determined yet; the server keeps its state in the kernel.
    Unknown,
    /// It responds and is ready.
    Up,
    /// It responds but is not ready.
    Unready,
    /// It does not respond.
    Dead,
}

impl Health {
    /// The name used in tables and reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "ready",
            Self::Unready => "unready",
            Self::Dead => "dead",
        }
    }
}

/// A server's state in the kernel when the controller started to manage it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InitialState {
    /// Weight above 0.
    InUse,
    /// Weight 0; it may still have connections.
    Draining,
    /// Not in the table.
    Out,
}

/// A change of health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The previous state.
    pub from: Health,
    /// The new state.
    pub to: Health,
    /// The error of the last probe, if it failed.
    pub reason: Option<String>,
}

/// The state of a managed server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    health: Health,
    since: Moment,
    start: InitialState,
    /// Consecutive failed probes that contradict the current health.
    failures: u32,
    /// True if the server was alive in any of those probes. It counts as dead only if it was in
    /// none.
    responded: bool,
    successes: u32,
    /// Consecutive successful probes that it needs to be up again.
    rise: u32,
    /// True once it has come back up after being unhealthy.
    recovered: bool,
    manual_drain: Option<ManualDrain>,
    /// It was removed from the configuration and only keeps its existing connections.
    leaving: bool,
    /// Its drain has finished, so it keeps no connections.
    drained: bool,
    /// When it last served as a fallback.
    last_fallback: Option<Moment>,
    /// The last probe error, and its time.
    last_error: Option<(String, Moment)>,
}

impl Server {
    /// Creates a server of unknown health.
    pub(crate) fn new(start: InitialState, now: Moment) -> Self {
        Self {
            health: Health::Unknown,
            since: now,
            start,
            failures: 0,
            responded: false,
            successes: 0,
            rise: 1,
            recovered: false,
            manual_drain: None,
            leaving: false,
            drained: false,
            last_fallback: None,
            last_error: None,
        }
    }

    /// The current health.
    pub(crate) fn health(&self) -> Health {
        self.health
    }

    /// When the health last changed.
    pub(crate) fn since(&self) -> Moment {
        self.since
    }

    /// The last probe error, and its time.
    pub(crate) fn last_error(&self) -> Option<(&str, Moment)> {
        let (text, when) = self.last_error.as_ref()?;
        Some((text, *when))
    }

    /// How long it has been manually drained.
    pub(crate) fn manual_drain_duration(&self, now: Moment) -> Option<Duration> {
        let drain = self.manual_drain?;
        Some(now.saturating_sub(drain.since) + drain.already)
    }

    /// Consecutive successful probes that it needs to be up again.
    #[cfg(test)]
    pub(crate) fn rise(&self) -> u32 {
        self.rise
    }

    /// True while a failed probe awaits confirmation, so the next probe should follow soon.
    #[cfg(test)]
    pub(crate) fn has_unconfirmed_failure(&self) -> bool {
        self.failures > 0 && matches!(self.health, Health::Up | Health::Unknown)
    }

    /// Records a probe result.
    pub(crate) fn observe(
        &mut self,
        outcome: &Outcome,
        now: Moment,
        policy: &Policy,
    ) -> Option<Transition> {
        match outcome {
            Outcome::Good => self.record_success(now, policy),
            Outcome::Unready(reason) => self.record_failure(Health::Unready, reason, now, policy),
            Outcome::Dead(reason) => self.record_failure(Health::Dead, reason, now, policy),
        }
    }

    fn record_success(&mut self, now: Moment, policy: &Policy) -> Option<Transition> {
        (self.failures, self.responded) = (0, false);
        self.successes = self.successes.saturating_add(1);
        if self.health == Health::Up {
            if now.saturating_sub(self.since) >= policy.flap_window {
                self.rise = 1;
            }
            return None;
        }
        if self.health != Health::Unknown && self.successes < self.rise {
            return None;
        }
        self.drained = false;
        self.recovered = self.health != Health::Unknown;
        Some(self.transition_to(Health::Up, now, None))
    }

    fn record_failure(
        &mut self,
        to: Health,
        reason: &str,
        now: Moment,
        policy: &Policy,
    ) -> Option<Transition> {
        self.successes = 0;
        self.last_error = Some((reason.to_owned(), now));
        if self.health == to {
            (self.failures, self.responded) = (0, false);
            return None;
        }
        self.failures = self.failures.saturating_add(1);
        self.responded |= to == Health::Unready;
        if self.failures < policy.fall {
            return None;
        }
        let to = if self.responded { Health::Unready } else { to };
        // Connections that it got as a fallback since the last transition need their own drain.
        let has_no_connections = self.last_fallback < Some(self.since);
        match self.health {
            // A server that fails soon after recovering needs more successful probes next time.
            Health::Up if self.recovered && now.saturating_sub(self.since) < policy.flap_window => {
                self.rise = self.rise.saturating_mul(2).min(MAX_RISE);
            }
            Health::Up => self.rise = 1,
            // A dead server's connections are gone, so there is nothing to drain.
            Health::Dead => self.drained = has_no_connections,
            Health::Unknown => self.drained = self.start == InitialState::Out && has_no_connections,
            Health::Unready => {}
        }
        Some(self.transition_to(to, now, Some(reason.to_owned())))
    }

    fn transition_to(&mut self, to: Health, now: Moment, reason: Option<String>) -> Transition {
        let from = std::mem::replace(&mut self.health, to);
        // A drain is timed from its start, whatever happens in between.
        self.since = now;
        (self.failures, self.responded, self.successes) = (0, false, 0);
        Transition { from, to, reason }
    }

    /// Starts a manual drain that was requested `already` ago. Does nothing if one is in progress.
    pub(crate) fn drain(&mut self, already: Duration, now: Moment) {
        if self.manual_drain.is_none() {
            self.manual_drain = Some(ManualDrain {
                since: now,
                already,
            });
            // A server that was already deleted stays deleted.
            self.drained = self.start == InitialState::Out && self.health == Health::Unknown;
        }
    }

    /// Ends a manual drain.
    pub(crate) fn undrain(&mut self) {
        self.manual_drain = None;
        if self.health == Health::Up {
            self.drained = false;
        }
    }

    /// True while it is manually drained.
    pub(crate) fn is_manually_drained(&self) -> bool {
        self.manual_drain.is_some()
    }

    /// Marks it as removed from the configuration. It then drains as if manually drained.
    pub(crate) fn leave(&mut self, now: Moment) {
        self.drain(Duration::ZERO, now);
        self.leaving = true;
    }

    /// Cancels the removal, because it is declared again.
    pub(crate) fn cancel_leave(&mut self) {
        if std::mem::take(&mut self.leaving) {
            self.undrain();
        }
    }

    /// True if it was removed from the configuration.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// Uses it as a fallback. Afterwards it keeps its connections like any draining server.
    pub(super) fn use_as_fallback(&mut self, now: Moment) {
        self.drained = false;
        self.last_fallback = Some(now);
    }

    /// Records that it was deleted from the table.
    pub(super) fn mark_removed(&mut self) {
        self.last_fallback = None;
    }

    /// Ends a drain that has timed out or has no connections left.
    pub(super) fn tick(&mut self, active: Option<u32>, now: Moment, policy: &Policy) {
        let elapsed = match (self.manual_drain, self.health) {
            (Some(drain), _) => now.saturating_sub(drain.since) + drain.already,
            (None, Health::Unready) => now.saturating_sub(self.since),
            _ => return,
        };
        let last_fallback = self.last_fallback.map(|then| now.saturating_sub(then));
        let over = last_fallback.map_or(elapsed, |since| since.min(elapsed)) >= policy.drain;
        self.drained |= over || active == Some(0);
    }

    /// What to do with this server, regardless of the others.
    pub(super) fn disposition(&self) -> Disposition {
        if self.manual_drain.is_some() {
            return match (self.drained, self.health) {
                (false, Health::Up | Health::Unready | Health::Unknown) => Disposition::Drain,
                _ => Disposition::Remove,
            };
        }
        match self.health {
            Health::Up => Disposition::Serve,
            Health::Unknown => match self.start {
                InitialState::InUse => Disposition::Serve,
                InitialState::Draining => Disposition::Drain,
                InitialState::Out => Disposition::Remove,
            },
            Health::Unready if !self.drained => Disposition::Drain,
            Health::Unready | Health::Dead => Disposition::Remove,
        }
    }
}

/// What to do with a server in the kernel's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    /// It gets new connections.
    Serve,
    /// It only keeps its existing connections.
    Drain,
    /// It is deleted from the table.
    Remove,
}
