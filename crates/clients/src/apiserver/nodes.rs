//! The state of a host's Kubernetes Node object.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;

/// Selects the control plane only: a list of all nodes would be megabytes in a large cluster.
const CONTROL_PLANES: &str = "/api/v1/nodes?labelSelector=node-role.kubernetes.io%2Fcontrol-plane";

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeState {
    Ready,
    /// Its kubelet reports a problem. Every new node does, until its network plugin runs.
    NotReady,
    /// Its kubelet has stopped reporting. kubectl shows that as `NotReady`, too.
    Silent,
    /// It is marked unschedulable, as before a reboot.
    Cordoned,
    /// There is no such node.
    Missing,
}

impl NodeState {
    /// Looks up the node by name, or else a control plane node with one of these addresses.
    pub async fn fetch(
        access: &ApiAccess,
        name: &str,
        addresses: &[IpAddr],
    ) -> Result<Self, ApiError> {
        if let Some(node) = access.object(&format!("/api/v1/nodes/{name}")).await? {
            return Ok(Self::of(&node));
        }
        let list = access.object(CONTROL_PLANES).await?.unwrap_or_default();
        Ok(Self::among(&list, addresses))
    }

    fn among(list: &Value, addresses: &[IpAddr]) -> Self {
        let is_it = |node: &&Value| {
            let own = items(&node["status"]["addresses"]);
            let mut own = own.filter_map(|it| it["address"].as_str()?.parse().ok());
            own.any(|address| addresses.contains(&address))
        };
        items(&list["items"])
            .find(is_it)
            .map_or(Self::Missing, Self::of)
    }

    pub(super) fn of(node: &Value) -> Self {
        let mut conditions = items(&node["status"]["conditions"]);
        let ready = conditions.find(|condition| condition["type"] == "Ready");
        match ready.and_then(|condition| condition["status"].as_str()) {
            _ if node["spec"]["unschedulable"] == true => Self::Cordoned,
            Some("True") => Self::Ready,
            Some("False") => Self::NotReady,
            _ => Self::Silent,
        }
    }

    /// Returns true if its etcd member must be expected to fail soon.
    pub fn is_at_risk(self) -> bool {
        matches!(self, Self::NotReady | Self::Silent | Self::Cordoned)
    }

    /// The name used in human-readable and JSON output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::NotReady | Self::Silent => "NotReady",
            Self::Cordoned => "Cordoned",
            Self::Missing => "Missing",
        }
    }
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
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
            NodeState::among(&list, &[address.parse().unwrap()])
        };
        assert_eq!(state("True", false, "10.0.0.1"), NodeState::Ready);
        assert_eq!(state("False", false, "10.0.0.1"), NodeState::NotReady);
        assert_eq!(state("Unknown", false, "10.0.0.1"), NodeState::Silent);
        assert_eq!(state("True", true, "10.0.0.1"), NodeState::Cordoned);
        assert_eq!(state("True", false, "10.0.0.2"), NodeState::Missing);
    }
}
