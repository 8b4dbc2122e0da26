//! `certs gen` and `certs renew`: the CA and every node's certificates.
//!
//! An existing CA is adopted and never overwritten, a valid leaf is kept, and an invalid one is
//! reported and replaced only on request. Each run compares the actual with the desired state, so a
//! killed run can simply be repeated.

mod keys;
mod observe;

use std::path::PathBuf;

use etcdha_inventory::Inventory;
use etcdha_inventory::issuance::Issuance;
use etcdha_model::{NodeName, Refusal};
use etcdha_pki::{CertificateKind, Strictness};
use etcdha_planner::commands::issue::plan_unless_rotating;
use etcdha_planner::request::{Existing, IssueRequest};
use etcdha_planner::{Options, Planning};
use etcdha_steps::Plan;
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::on_host::ExpiryThreshold;
use super::rotation_file::rotation_fact;
use crate::Cluster;

pub(crate) use keys::EXPOSED_MODE_BITS;
pub use observe::{CertsObservation, GenError, observe};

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

/// Plans what is missing.
///
/// # Errors
/// The CA can't sign what is needed, or a node has another CA's certificate.
pub fn plan(request: &CertsRequest, facts: &Issuance) -> Result<Plan, Refusal> {
    let wanted = IssueRequest {
        existing: request.existing,
        new_keys: request.new_keys,
    };
    let mut inventory = Inventory::new(Some(request.spec.spec.clone()), Timestamp::now());
    if request.existing.only_renews() {
        inventory.rotation = rotation_fact(&request.spec);
    }
    let wanted = Planning::new(&request.spec, &Options::default(), wanted);
    plan_unless_rotating(&wanted, &inventory, facts)
}
