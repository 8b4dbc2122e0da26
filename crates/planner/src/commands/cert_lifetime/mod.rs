//! Plans `certs renew --all`, `renew-ca` and `rotate`, which change all certificates of a cluster.
//!
//! All three sign again what the hosts have, and restart what reads those files only once. A renewal
//! keeps the keys, and a rotation never does: whoever has the old key of a server would get its new
//! certificate in the next handshake. They sign while they plan, so that every copy of a renewed
//! certificate gets the same successor.
//!
//! Invariant: after every step, each certificate is accepted wherever its predecessor was.
//!
//! These plans only go forward, because old certificates may have expired, or no longer suit a
//! process that has restarted. Nodes that an expiry has stopped restart together and not in turn,
//! because they serve nobody.
//!
//! A CA is identified by its name and key, so copies from before and after a renewal are the same CA.
//! A rotation generates its keys while it plans, in the memory of the agents whose hosts will store them,
//! or of this process for local files. Nothing is written before the plan is applied, and these values
//! are `Transient`, so no receipt has them.

pub mod applications;
pub mod draft;
pub mod keys;
mod preflight;
pub mod renew;
mod restarts;
mod returned;
pub mod revoke;
pub mod rotate;
pub mod rotated_ca;
#[cfg(test)]
mod tests;

use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_model::{ClusterSpec, Refusal, RefusalId, advice};

use crate::Options;
use crate::guards::known::not_collected;
use crate::request::CertificateRequest;

pub use preflight::ensure_usable;

/// What the three commands plan from.
#[derive(Clone, Debug)]
pub struct Renewal<'a> {
    spec: &'a ClusterSpec,
    options: Options,
    inventory: &'a Inventory,
    found: &'a CertificateUse,
}

impl<'a> Renewal<'a> {
    /// # Errors
    /// A clock is wrong, a file is damaged, or nothing can be restarted on a host.
    pub fn of(
        inventory: &'a Inventory,
        found: &'a CertificateUse,
        options: &Options,
    ) -> Result<Self, Refusal> {
        let declared = inventory.declared.as_ref();
        ensure_usable(found)?;
        Ok(Self {
            spec: declared.ok_or_else(|| not_collected("the cluster file"))?,
            options: options.clone(),
            inventory,
            found,
        })
    }
}

/// Why there is no plan.
#[derive(Debug)]
pub enum Stop {
    Refused(Refusal),
    /// Members or apiservers have to take turns, so the inventory needs the members. They are not
    /// collected beforehand, because a cluster whose certificates have expired does not answer.
    NeedsMembers,
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Stop> for Refusal {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Refused(refusal) => refusal,
            Stop::NeedsMembers => not_collected("the member list"),
        }
    }
}

/// Restarts in turn need a cluster that works, and a CA's change must reach all of it.
///
/// # Errors
/// A host that is no worker was not reached, or has an expired certificate.
pub fn ensure_intact(request: &Renewal<'_>) -> Result<(), Refusal> {
    let found = request.found;
    if let Some((name, refusal)) = found.unreached.first() {
        return Err(refusal.or_else(advice!(
            "if it is lost: {}",
            request.options.continue_without(name)
        )));
    }
    let mut nodes = request.spec.all_but_workers();
    match nodes.find_map(|node| found.expired(&node.name).next()) {
        Some(file) => Err(Refusal::new(
            RefusalId::CertificatesExpired,
            format!("{} has expired", file.shown.display()),
            advice!("first: {}", CertificateRequest::RENEW_ALL),
        )),
        None => Ok(()),
    }
}
