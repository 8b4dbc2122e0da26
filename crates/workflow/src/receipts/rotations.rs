//! Finds out from the receipts whether a backup has keys that were retired since.
//!
//! The hosts can't tell, because the files of a backup are only needed where they have lost their own.

use std::path::Path;

use etcdha_model::ClusterSpec;
use etcdha_model::request::{CertificateRequest, KeyChoice, KeysRequest, RotateOptions};
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{Action, ClusterRecord, Receipt, StorePart};
use jiff::Timestamp;

use super::owner::is_for_other_cluster;
use super::store::read_all;

/// Returns the warning for a plan that takes keys from a backup of this time, if a rotation has followed it.
pub fn retired_keys_warning(
    spec: &ClusterSpec,
    receipts: &Path,
    saved_at: Timestamp,
) -> Option<String> {
    let cluster = ClusterRecord::of(spec);
    let all = read_all(receipts)
        .unwrap_or_default()
        .receipts
        .into_iter()
        .map(|found| found.receipt);
    let mut own = all.filter(|receipt| !is_for_other_cluster(receipt, Some(&cluster)));
    let rotation =
        own.rfind(|receipt| receipt.logical_time() >= saved_at && has_retired_keys(receipt))?;
    let again = CertificateRequest::RotateKeys(KeysRequest {
        keys: KeyChoice::All,
        options: RotateOptions::default(),
    });
    Some(format!(
        "The backup is older than the rotation of {:.0}, so the keys from it may be ones that have leaked. \
         Use a later backup if there is one. Otherwise run this afterwards: {again}",
        rotation.started_at
    ))
}

fn has_retired_keys(receipt: &Receipt) -> bool {
    let steps = receipt.plan.steps.iter().zip(&receipt.steps);
    steps
        .filter(|(_, record)| record.state.has_begun())
        .any(|(step, _)| match &step.action {
            Action::InstallKey(install) => install.stage == RotationStage::Retire,
            Action::StoreCa(store) => store.part == StorePart::End,
            _ => false,
        })
}
