//! Plans what hosts need before they can join: programs, images, and the settings of their kernels.

use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::{ClusterSpec, Refusal};
use etcdha_steps::{InstallRelease, Plan};

use super::join;
use super::upgrade::Due;
use crate::Planning;
use crate::commands::frontend::proxy;
use crate::commands::node_prepare::{self, packages};
use crate::guards::known::require_present;
use crate::request::NodesRequest;

pub(super) fn packages(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    setup: &NodeSetup,
) -> Result<Plan, Refusal> {
    let Some(index) = &request.packages else {
        return Ok(Plan::default());
    };
    let hosts = require_present(&setup.packages, "what the hosts have of the packages")?;
    let mut hosts = hosts.clone();
    if Due::of(&request.spec, facts).is_some() {
        // The upgrade replaces these, each when its turn has come.
        let programs = InstallRelease::PROGRAMS.map(|name| index.file(name));
        for host in hosts.iter_mut().filter(|host| host.is_in_use) {
            let files = programs.iter().flatten();
            host.files
                .extend(files.map(|it| (it.path.clone(), (it.sha256.clone(), it.mode))));
        }
    }
    let plan = packages::plan(index, &hosts)?;
    for (node, host) in facts.nodes.iter().zip(&hosts) {
        packages::ensure_images(index, host, &join::images(&request.spec, facts, node))?;
    }
    Ok(plan)
}

/// Plans `node prepare` for the hosts that have not joined, and the proxies' packages for all.
pub(super) fn hosts(spec: &ClusterSpec, setup: &NodeSetup) -> Result<Plan, Refusal> {
    let bare = require_present(&setup.preparation, "the state of the new hosts")?;
    let mut plan = node_prepare::plan(spec, bare)?;
    let proxies = require_present(&setup.proxies, "the state of the proxies")?;
    plan.steps.extend(proxy::plan(spec, proxies)?.packages);
    Ok(plan)
}
