//! `certs gen` and `certs renew`: the CA and every node's certificates.
//!
//! An existing CA is adopted and never overwritten, a valid leaf is kept, and an invalid one is
//! reported and replaced only on request. Each run compares the actual with the desired state, so a
//! killed run can simply be repeated.

mod keys;
mod observe;
mod plan;

use std::path::PathBuf;

use etcdha_model::NodeName;
use etcdha_pki::{CertificateKind, Strictness};
pub(crate) use keys::EXPOSED_MODE_BITS;
pub(crate) use observe::{CaState, LeafState};
pub use observe::{CertsObservation, GenError, NodeCerts, observe};
pub(crate) use plan::local_step;
pub use plan::plan;
use zeroize::Zeroizing;

use super::on_host::ExpiryThreshold;
use crate::Cluster;

/// The operator's options.
#[derive(Clone, Debug)]
pub struct CertsRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// Where the nodes' files are.
    pub destination: CertsDestination,
    /// Only these nodes; all if empty.
    pub nodes: Vec<NodeName>,
    /// Only these kinds; all if empty.
    pub kinds: Vec<CertificateKind>,
    /// What to do with existing certificates.
    pub existing: Existing,
    /// True to replace keys even if they could be reused.
    pub new_keys: bool,
    /// How close to expiry a certificate stops counting as valid.
    pub expiry_threshold: ExpiryThreshold,
    /// How to treat template errors that cfssl ignores.
    pub strictness: Strictness,
    /// Passphrase of the CA's key, if it is encrypted.
    pub passphrase: Option<Zeroizing<String>>,
}

/// Where the nodes' files are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertsDestination {
    /// In `nodes/NAME` below the operator's directory, to be copied to the nodes.
    Operator {
        /// The absolute path of that directory.
        directory: PathBuf,
    },
    /// On the hosts themselves.
    Hosts,
}

impl Existing {
    /// True if only existing certificates are renewed.
    pub(crate) fn only_renews(self) -> bool {
        matches!(self, Self::Renew | Self::RenewInvalid)
    }
}

/// What to do with existing certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Keep all, and report the invalid ones.
    Keep,
    /// Replace the invalid ones.
    ReplaceInvalid,
    /// Replace every existing pair; don't create missing ones.
    Renew,
    /// Replace existing pairs that are invalid; don't create missing ones.
    RenewInvalid,
}
