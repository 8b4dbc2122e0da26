//! Refuses what would disturb a rotation of etcd's CA.

use etcdha_inventory::Inventory;
use etcdha_model::request::CertificateRequest;
use etcdha_model::{Refusal, RefusalId, advice};

use super::known::require;

/// A renewal would drop the cross certificate, or sign with the wrong key.
pub(crate) fn ensure_no_rotation(inventory: &Inventory) -> Result<(), Refusal> {
    let Some(file) = require(&inventory.rotation, "whether etcd's CA is being rotated")? else {
        return Ok(());
    };
    Err(Refusal::new(
        RefusalId::CaRotating,
        format!("etcd's CA is being rotated, as {file} shows"),
        advice!("finish that first: {}", CertificateRequest::ROTATE_CA),
    ))
}
