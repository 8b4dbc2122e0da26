//! The members of an example, for the tests of commands that add turns to plans of their own.

use etcdha_inventory::Inventory;
use etcdha_planner::rolling::RollingCluster;

use super::RollingRequest;

pub(crate) fn rolling_cluster(
    inventory: &Inventory,
    allow_quorum_risk: bool,
) -> (RollingRequest, RollingCluster) {
    let request = RollingRequest {
        spec: inventory.declared.clone().unwrap().into(),
        allow_quorum_risk,
        wait_seconds: 1,
        kubeconfig: None,
        interrupted: None,
    };
    let cluster = RollingCluster::of(inventory, &request.options()).unwrap();
    (request, cluster)
}
