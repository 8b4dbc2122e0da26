//! The kubeconfigs with which a step may ask an apiserver.

use std::path::Path;

use etcdha_model::NodeName;
use etcdha_steps::{CredentialFiles, Target};

/// The path at which kubeadm puts the administrator's kubeconfig.
pub use etcdha_inventory::needed_files::kubeadm::ADMIN_CONF;

/// Returns the kubeconfigs to try, best first. `masters` are those that have an `admin.conf`.
///
/// The iterator is lazy, so a caller that needs only one kubeconfig asks no further hosts.
pub fn kubeconfigs<'a>(
    of_operator: Option<&Path>,
    masters: impl IntoIterator<Item = &'a NodeName>,
) -> impl Iterator<Item = CredentialFiles> {
    let named = of_operator.map(|path| CredentialFiles::Kubeconfig {
        on: Target::Operator.to_string(),
        path: path.to_owned(),
    });
    let masters = named.is_none().then_some(masters).into_iter().flatten();
    named.into_iter().chain(masters.map(admin_conf))
}

/// Returns the administrator's kubeconfig on a master.
pub fn admin_conf(master: &NodeName) -> CredentialFiles {
    CredentialFiles::Kubeconfig {
        on: master.to_string(),
        path: ADMIN_CONF.into(),
    }
}
