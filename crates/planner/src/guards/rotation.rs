//! Refuses what would disturb a rotation of keys.

use etcdha_inventory::Inventory;
use etcdha_model::request::CertificateRequest;
use etcdha_model::{Refusal, RefusalId, advice};
use etcdha_steps::key_rotation::RotationRecord;

use super::known::require;

/// A renewal would drop the cross certificate, or sign with the wrong key.
pub(crate) fn ensure_no_rotation(inventory: &Inventory) -> Result<(), Refusal> {
    let Some(file) = require(&inventory.rotation, "whether keys are being rotated")? else {
        return Ok(());
    };
    let (what, request) = unfinished(file);
    Err(Refusal::new(
        RefusalId::CaRotating,
        what,
        advice!("finish that first: {}", request),
    ))
}

/// Refuses a rotation of etcd's CA alone while that may be part of a larger one.
pub(crate) fn ensure_no_rotation_of_kubernetes(inventory: &Inventory) -> Result<(), Refusal> {
    match inventory.rotation.known() {
        Some(file) if file.ends_with(RotationRecord::FILE_NAME) => ensure_no_rotation(inventory),
        _ => Ok(()),
    }
}

/// Describes the rotation that this file shows, and returns the request that finishes it.
pub(crate) fn unfinished(file: &str) -> (String, CertificateRequest) {
    if file.ends_with(RotationRecord::FILE_NAME) {
        (
            format!("keys of Kubernetes are being rotated, as {file} shows"),
            CertificateRequest::FINISH_ROTATION,
        )
    } else {
        (
            format!("etcd's CA is being rotated, as {file} shows"),
            CertificateRequest::ROTATE_CA,
        )
    }
}
