//! The state of a host's Kubernetes Node object.

use std::net::IpAddr;

use etcdha_model::kubernetes::NodeState;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;

/// Selects the control plane only: a list of all nodes would be megabytes in a large cluster.
const CONTROL_PLANES: &str = "/api/v1/nodes?labelSelector=node-role.kubernetes.io%2Fcontrol-plane";

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Looks up the node by name, or else a control plane node with one of these addresses.
pub async fn node_state(
    access: &ApiAccess,
    name: &str,
    addresses: &[IpAddr],
) -> Result<NodeState, ApiError> {
    if let Some(node) = access.object(&format!("/api/v1/nodes/{name}")).await? {
        return Ok(state_of(&node));
    }
    let list = access.object(CONTROL_PLANES).await?.unwrap_or_default();
    Ok(state_among(&list, addresses))
}

fn state_among(list: &Value, addresses: &[IpAddr]) -> NodeState {
    let is_it = |node: &&Value| {
        let own = items(&node["status"]["addresses"]);
        let mut own = own.filter_map(|it| it["address"].as_str()?.parse().ok());
        own.any(|address| addresses.contains(&address))
    };
    items(&list["items"])
        .find(is_it)
        .map_or(NodeState::Missing, state_of)
}

pub(super) fn state_of(node: &Value) -> NodeState {
    let mut conditions = items(&node["status"]["conditions"]);
    let ready = conditions.find(|condition| condition["type"] == "Ready");
    match ready.and_then(|condition| condition["status"].as_str()) {
        _ if node["spec"]["unschedulable"] == true => NodeState::Cordoned,
        Some("True") => NodeState::Ready,
        Some("False") => NodeState::NotReady,
        _ => NodeState::Silent,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_is_found_by_its_address_and_ready_only_if_it_says_so() {
        let state = |ready: &str, cordoned: bool, address: &str| {
            let list = json!({"items": [7, {
                "spec": {"unschedulable": cordoned},
                "status": {
                    "addresses": [{"address": "a.example.com"}, {"address": "10.0.0.1"}],
                    "conditions": [{"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": ready}],
                },
            }]});
            state_among(&list, &[address.parse().unwrap()])
        };
        assert_eq!(state("True", false, "10.0.0.1"), NodeState::Ready);
        assert_eq!(state("False", false, "10.0.0.1"), NodeState::NotReady);
        assert_eq!(state("Unknown", false, "10.0.0.1"), NodeState::Silent);
        assert_eq!(state("True", true, "10.0.0.1"), NodeState::Cordoned);
        assert_eq!(state("True", false, "10.0.0.2"), NodeState::Missing);
    }
}
