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

use crate::maintenance::RollingRequest;

/// The parameters of `certs enable-tls`.
#[derive(Clone, Debug)]
pub struct EnableTlsRequest {
    /// The options for the restarts, with the cluster as it will be once it has TLS.
    pub rolling: RollingRequest,
    /// The path of the cluster file.
    pub file: PathBuf,
    /// Stop serving clients without TLS.
    pub close_plain: bool,
}
