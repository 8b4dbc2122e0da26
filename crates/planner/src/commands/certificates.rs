//! Tries the guards of each request about certificates, for a report.

use etcdha_inventory::{Expiry, Inventory};
use etcdha_model::{NodeName, Refusal, RefusalId};
use etcdha_pki::check::WARN_DAYS;

use super::try_restarts;
use crate::Options;
use crate::guards::known::ensure_reached;
use crate::guards::rotation::ensure_no_rotation;
use crate::request::CertificateRequest;

/// A report loads no keys, so this judges by whether they exist. It passes over what the report has
/// not collected.
pub(super) fn try_guards(
    request: &CertificateRequest,
    options: &Options,
    inventory: &Inventory,
) -> Result<(), Refusal> {
    let no_key = || {
        Refusal::new(
            RefusalId::CaUnusable,
            "a CA's key was not found",
            "put it back",
        )
    };
    let no_rotation = || {
        if inventory.rotation.is_not_collected() {
            return Ok(());
        }
        ensure_no_rotation(inventory)
    };
    let mut expiries = inventory
        .certificates
        .known()
        .into_iter()
        .flat_map(|found| &found.expiries);
    let is_stuck = |expiry: &Expiry| {
        expiry.lacks_signing_key && expiry.ends_within(WARN_DAYS, inventory.collected_at)
    };
    let lacks_key = expiries.any(is_stuck);
    match request {
        CertificateRequest::Issue { names, request } => {
            if request.existing.only_renews() {
                no_rotation()?;
            }
            ensure_hosts_reached(inventory, names)?;
            if inventory.signing_key.is_absent() {
                return Err(no_key());
            }
            Ok(())
        }
        CertificateRequest::RenewAll { .. } | CertificateRequest::RenewCa { .. } if lacks_key => {
            Err(no_key())
        }
        CertificateRequest::RenewAll { .. } => Ok(()),
        CertificateRequest::RenewCa { .. } => {
            ensure_hosts_reached(inventory, &[])?;
            no_rotation()?;
            try_restarts(options, inventory, None)
        }
        CertificateRequest::RepairRotation => no_rotation(),
        CertificateRequest::RotateCa(_) | CertificateRequest::RotateKeys(_) => {
            ensure_hosts_reached(inventory, &[])?;
            try_restarts(options, inventory, None)
        }
    }
}

fn ensure_hosts_reached(inventory: &Inventory, names: &[NodeName]) -> Result<(), Refusal> {
    let nodes = inventory
        .declared
        .iter()
        .flat_map(etcdha_model::ClusterSpec::all_but_workers);
    let named = nodes.filter(|node| names.is_empty() || names.contains(&node.name));
    let hosts = named.filter_map(|node| inventory.host(&node.name));
    hosts
        .filter(|host| !host.access.is_not_collected())
        .try_for_each(ensure_reached)
}
