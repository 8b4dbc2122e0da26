//! The effect of steps on the setup of the nodes.

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::NodeSetup;
use etcdha_steps::{Action, JoinPart, Step};

use super::{
    CommandFacts, certificates, components, kubernetes, node_of, preparation, services, upgrade,
};

impl CommandFacts for NodeSetup {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let on = node.as_ref();
        if let Some(name) = on {
            upgrade::on_hosts(self, name, &step.action);
            preparation::apply(self, name, &step.action);
            services::apply(self, name, &step.action, inventory.collected_at);
        }
        match &step.action {
            Action::MakeLeaves(make) => certificates::add_leaves(self, make),
            Action::InstallCa(install) => certificates::add_ca(self, install),
            Action::RecordSettings(record) => components::record(self, record),
            Action::ChangeComponent(change) => components::change(self, on, change),
            Action::ProveComponent(proof) => components::start(self, on, proof),
            Action::EncryptSecrets(step) => components::encrypt(self, on, step),
            Action::RewriteEncrypted(_) => components::rewrite_secrets(self),
            Action::CopyFromMaster(copy) => components::copy_key(self, on, copy),
            Action::RemoveFile(file) => components::remove_history_mark(self, &step.on, &file.path),
            Action::SpreadDns(_) => kubernetes::spread_dns(self),
            Action::KubeadmJoin(join) if join.part == JoinPart::Node => {
                kubernetes::add_node(self, &join.node);
            }
            _ => {}
        }
    }
}
