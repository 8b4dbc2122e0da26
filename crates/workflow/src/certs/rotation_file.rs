//! The file that shows that etcd's CA is being rotated.

use etcdha_host::files::FileError;
use etcdha_host::{HostPath, stat};
use etcdha_model::RefusalId;

use super::inventory::locate;
use crate::hosts::ca_location::{is_reachable, rotation_files};
use crate::{Cluster, ObserveError, Refusal};

pub(crate) const FILE: &str = "ca-rotation.pem";

/// The file of a rotation that is under way, unless the host of the CA's key is down.
pub(crate) fn rotation_file(spec: &Cluster) -> Result<Option<HostPath>, FileError> {
    let declared = rotation_files(spec).key;
    let (node, key) = locate(spec, &declared);
    let file = node.path(key.with_file_name(FILE));
    Ok((is_reachable(spec, &declared) && stat::exists(&file)?).then_some(file))
}

/// Refuses while a rotation is under way: a renewal would drop the cross certificate, or sign with
/// the wrong key.
///
/// # Errors
/// `ca-rotating`.
pub fn ensure_no_rotation(spec: &Cluster) -> Result<(), ObserveError> {
    if let Some(file) = rotation_file(spec)? {
        return Err(Refusal::new(
            RefusalId::CaRotating,
            format!("etcd's CA is being rotated, as {file} shows"),
            "finish that first: etcdha certs rotate-ca",
        )
        .into());
    }
    Ok(())
}
