//! Decides from probe results which servers get connections.
//!
//! Invariants, each with a property test:
//!
//! - One failed probe does not take a server out, and one successful probe does not bring a
//!   flapping server back.
//! - Unless `fail_closed` is set, some server always gets connections.
//! - A deleted server comes back only through successful probes.
//!
//! A dead server (no response and no handshake) is deleted, so that its connections are reset. An
//! unready one (a bad status, or no response to a request that it accepted) keeps its connections
//! and gets no new ones.

mod group;
mod server;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use group::Group;
pub(crate) use server::{Health, InitialState, Outcome, Server, Transition};

/// A point in time, measured from any fixed origin.
pub(crate) type Moment = Duration;

/// Thresholds for evaluating probe results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    /// Consecutive failed probes after which a server is unhealthy; at least 1.
    pub fall: u32,
    /// How long an unready or manually drained server keeps its connections.
    pub drain: Duration,
    /// How long a server must stay healthy before it no longer counts as flapping.
    pub flap_window: Duration,
    /// True to send connections nowhere rather than to unhealthy servers.
    pub fail_closed: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            fall: 2,
            drain: Duration::from_secs(60),
            flap_window: Duration::from_secs(60),
            fail_closed: false,
        }
    }
}

/// Upper limit on the consecutive successful probes that a flapping server needs.
pub(crate) const MAX_RISE: u32 = 8;
