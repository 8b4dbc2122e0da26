//! Reads and edits a control plane node's address, which kubeadm stores in an annotation of its
//! apiserver. `kubeadm upgrade` writes etcd's manifest with that address, and `kubeadm reset` finds
//! the node's member by it.

use std::net::{IpAddr, SocketAddr};

use super::patch::{Edit, PatchError, patch};
use super::pod::StaticPod;

const ANNOTATION: &str = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint";

/// The address in an apiserver's manifest; `None` if kubeadm did not write one.
pub fn node_address(text: &str) -> Option<SocketAddr> {
    let pod = StaticPod::parse(text.as_bytes()).ok()?;
    pod.annotations.get(ANNOTATION)?.value.parse().ok()
}

/// Returns the manifest with a new address.
///
/// # Errors
/// It is written in a way that can't be edited.
pub fn with_node_address(text: &str, address: IpAddr) -> Result<String, PatchError> {
    let Some(old) = node_address(text) else {
        return Ok(text.to_owned());
    };
    let edit = Edit::SetAnnotation {
        key: ANNOTATION.to_owned(),
        value: SocketAddr::new(address, old.port()).to_string(),
    };
    patch(text, &[edit])
}
