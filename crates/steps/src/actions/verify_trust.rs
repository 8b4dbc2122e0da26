//! Proves with probe certificates which CAs and serial numbers a member's ports accept.
//!
//! Under TLS 1.3 a refusal shows only after the handshake, so an acceptance needs an answer.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::EtcdUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{Reversibility, Transient};

/// The probes for one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyTrust {
    /// What they prove, for display.
    pub what: String,
    /// One for each port.
    #[serde(skip)]
    pub probes: Transient<Vec<TrustProbe>>,
}

/// Certificates for a key that the member's host has. A peer port takes only those with its
/// address.
#[derive(Clone, Debug)]
pub struct TrustProbe {
    /// The port.
    pub url: EtcdUrl,
    /// The key's file.
    pub key: PathBuf,
    /// PEM that it must accept.
    pub accepted: String,
    /// PEM that it must refuse.
    pub refused: Option<String>,
}

impl fmt::Display for VerifyTrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "verify: {}", self.what)
    }
}

impl Description for VerifyTrust {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
