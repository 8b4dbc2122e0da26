//! Plans the add-ons whose files differ from what was last applied.

use etcdha_inventory::nodes::ClusterNodes;
use etcdha_steps::{Action, ApplyAddon, FileExpectation, Step};

use crate::Planning;
use crate::credentials::ADMIN_CONF;
use crate::request::{Addon, NodesRequest};

pub fn plan(request: &Planning<NodesRequest>, facts: &ClusterNodes) -> Vec<Step> {
    let is_due = |addon: &&Addon| facts.addons[&addon.name] != addon.sha256.as_str();
    let step = |addon: &Addon| {
        let apply = ApplyAddon {
            name: addon.name.clone(),
            from: addon.path.clone(),
            expect: FileExpectation::Sha256 {
                hash: addon.sha256.clone(),
            },
            api: facts.api.clone(),
            kubeconfig: ADMIN_CONF.into(),
        };
        Step::new(&facts.source, Action::ApplyAddon(Box::new(apply)))
    };
    Vec::from_iter(request.inputs.addons.iter().filter(is_due).map(step))
}
