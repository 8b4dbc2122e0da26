//! Appends a master's cross certificates to the leaves that kubeadm has just written without them.
//!
//! Pods from before a rotation of the CA accept an apiserver only with those.

use std::path::Path;

use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_host::pairs::certificate_mode;
use etcdha_pki::inspect::certificates;
use etcdha_steps::certificate_file::{append_cross, pem};
use etcdha_steps::key_rotation::{AUTHORITIES, cross_file};

use super::issuing::pki;
use crate::error::StepError;

/// Does nothing on a master whose CAs were never rotated.
pub(super) fn append(node: &Node, directory: &Path) -> Result<(), StepError> {
    for (ca, leaf) in AUTHORITIES {
        let Some(cross) = node.read(&cross_file(directory, ca))? else {
            continue;
        };
        let path = node.path(directory.join(leaf));
        let Some(found) = files::read_optional(&path)? else {
            continue;
        };
        let mut chain = certificates(&found).map_err(pki)?;
        let length = chain.len();
        append_cross(&mut chain, &certificates(&cross).map_err(pki)?);
        if chain.len() > length {
            files::write_atomic(&path, pem(&chain).as_bytes(), certificate_mode(&path)?)?;
        }
    }
    Ok(())
}
