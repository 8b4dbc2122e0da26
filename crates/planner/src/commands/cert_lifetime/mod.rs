//! Plans `certs renew --all`, `renew-ca` and `rotate-ca`, which change all certificates of a cluster.
//!
//! All three sign again what the hosts have, with the same keys, and restart what reads those files
//! only once. They sign while they plan, so that every copy of a certificate gets the same
//! successor.
//!
//! Invariant: after every step, each certificate is accepted wherever its predecessor was.

pub mod draft;
pub mod renew;
mod restarts;
mod returned;
pub mod rotate;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_model::{ClusterSpec, Refusal, RefusalId};
use jiff::SignedDuration;

use crate::Options;

/// The parameters that the three commands share.
#[derive(Clone, Debug)]
pub struct Renewal {
    pub spec: ClusterSpec,
    pub options: Options,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    pub ca_validity: Option<SignedDuration>,
    pub leaf_validity: Option<SignedDuration>,
    /// The inventory for the members' turns, once a planner has asked for it.
    pub members: Option<Inventory>,
}

/// Why there is no plan.
#[derive(Debug)]
pub enum Stop {
    Refused(Refusal),
    /// Members or apiservers have to take turns, so the planner needs [`Renewal::members`]. It is not
    /// collected beforehand, because a cluster whose certificates have expired does not answer.
    NeedsMembers,
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// Restarts in turn need a cluster that works, and a CA's change must reach all of it.
///
/// # Errors
/// A host that is no worker was not reached, or has an expired certificate.
pub fn ensure_intact(request: &Renewal, found: &CertificateUse) -> Result<(), Refusal> {
    if let Some((name, refusal)) = found.unreached.first() {
        let mut refusal = refusal.clone();
        refusal.fix += &format!(
            "; if it is lost: {}",
            request.options.continue_without(name)
        );
        return Err(refusal);
    }
    let mut nodes = request.spec.all_but_workers();
    match nodes.find_map(|node| found.expired(&node.name).next()) {
        Some(file) => Err(Refusal::new(
            RefusalId::CertificatesExpired,
            format!("{} has expired", file.shown.display()),
            "first: etcdha certs renew --all",
        )),
        None => Ok(()),
    }
}
