//! Keeps a snapshot from before a rotation from making the replaced CAs trusted again.
//!
//! The masters' files have the new CAs, but two ConfigMaps in such a snapshot have the old ones.

use etcdha_inventory::certificate_files::kubernetes_dir;
use etcdha_inventory::restoring::Restoring;
use etcdha_steps::{Action, RetireCas, Step};

use super::ClusterRestore;
use crate::commands::apply::clients::api_of;

/// Returns the step that follows the start of the apiservers. It changes nothing after a later snapshot.
pub(super) fn step(request: &ClusterRestore, observed: &Restoring) -> Option<Step> {
    let (name, moved) = observed.rotated_master.as_ref()?;
    let master = request.spec.member(name)?;
    let retire = RetireCas {
        api: api_of(&request.spec, master, &master.name),
        directory: kubernetes_dir(&request.spec),
        moved: moved.clone(),
    };
    Some(Step::new(&master.name, Action::RetireCas(retire)))
}

pub(super) fn note(observed: &Restoring) -> Option<String> {
    let note = "The CAs of Kubernetes were rotated. If the snapshot is older, its old CAs and bootstrap tokens are \
                taken out again, but its role bindings and Secrets come back.";
    observed.rotated_master.as_ref().map(|_| note.to_owned())
}
