//! `certs enable-tls`: takes a running cluster from plain HTTP to mutual TLS, member by member.
//!
//! Invariant: at most one member is down, and clients without TLS are served until the operator asks
//! for the last round.

mod observe;
mod plan;
#[cfg(test)]
pub(crate) mod tests;

use std::path::PathBuf;

pub use observe::{Observed, observe};
pub use plan::plan;

use crate::Cluster;

/// The parameters of `certs enable-tls`.
#[derive(Clone, Debug)]
pub struct EnableTlsRequest {
    /// The cluster as it will be, with TLS.
    pub spec: Cluster,
    /// Its file.
    pub file: PathBuf,
    /// Stop serving clients without TLS.
    pub close_plain: bool,
    /// Restart members although fewer than three vote.
    pub allow_quorum_risk: bool,
    /// Timeout for a member to serve again, in seconds.
    pub wait_seconds: u64,
}
