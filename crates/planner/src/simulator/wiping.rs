//! The effect of steps on a host that is being reset.

use std::collections::BTreeMap;

use etcdha_inventory::Inventory;
use etcdha_inventory::wiping::HostToWipe;
use etcdha_model::NodeName;
use etcdha_steps::{Action, Step, Supervisor};

use super::{CommandFacts, node_of};

impl CommandFacts for BTreeMap<NodeName, HostToWipe> {
    fn follow(&mut self, step: &Step, _: &mut Inventory) {
        if let Some(host) = node_of(step).and_then(|name| self.get_mut(&name)) {
            apply(host, &step.action);
        }
    }
}

fn apply(host: &mut HostToWipe, action: &Action) {
    host.job_removals.retain(|removal| removal != action);
    if let Action::KeepDirectory(kept) = action {
        host.last_copies.retain(|copy| copy != kept);
    }
    if let Action::DeleteSecrets(deleted) = action {
        host.secrets.retain(|path| !deleted.paths.contains(path));
    }
    if let Some(member) = &mut host.member {
        let is_last_service_file = member.service_removals == [action.clone()];
        member.service_removals.retain(|removal| removal != action);
        if let Action::RetireMember(_) = action {
            member.installed.has_data = false;
            member.installed.data_identity = None;
            // A unit is disabled, but its file stays.
            if matches!(member.installed.supervisor, Supervisor::Manifest { .. }) {
                member.installed.supervisor = Supervisor::Nothing;
            }
        } else if is_last_service_file {
            member.installed.supervisor = Supervisor::Nothing;
        } else if let Action::RemoveDir(removed) = action {
            member
                .certificates_dir
                .take_if(|path| *path == removed.path);
        }
    }
    if let Some(node) = &mut host.node {
        node.proxy_removals.retain(|removal| removal != action);
        node.drop_in_removals.retain(|removal| removal != action);
        node.has_front_end &= !matches!(action, Action::CleanFrontend(_));
        node.has_kubernetes &= !matches!(action, Action::KubeadmReset(_));
    }
}
