//! What Kubernetes says about a Node.

use std::net::IpAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{KubernetesVersion, MemberId};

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

/// A Node in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedNode {
    pub name: String,
    /// Its first internal address.
    pub address: Option<IpAddr>,
    /// True if it is labelled as a control plane node.
    pub is_control_plane: bool,
    /// True if its kubelet reports it as ready.
    pub is_ready: bool,
    /// True if somebody has marked it unschedulable.
    #[serde(default)]
    pub is_cordoned: bool,
    /// The release that its kubelet has last reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<KubernetesVersion>,
}

/// A condition under which a kubelet takes no pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCondition {
    /// It is [`Self::READY`], or a pressure such as `DiskPressure`.
    pub kind: String,
    pub message: String,
}

impl NodeCondition {
    pub const READY: &str = "Ready";

    /// Returns true if the kubelet or its runtime is stuck, and lacks neither room nor a network plugin.
    pub fn needs_restart(&self) -> bool {
        self.kind == Self::READY && !self.message.contains("NetworkReady=false")
    }
}

/// The latest removal of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRemoval {
    /// When it began, by the apiserver's clock.
    pub at: Timestamp,
    /// The etcd member that the node had then.
    pub member: Option<MemberId>,
}
