//! Reads from a member's database what is needed of Kubernetes while its API is down.
//!
//! The messages have only the fields that are used, with their numbers from
//! `k8s.io/api/core/v1/generated.proto`. An object that is encrypted is left out.

use std::collections::BTreeMap;
use std::fmt;

use etcdha_model::kubernetes::ListedNode;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::SnapshotError;
use super::kubernetes_object::PROTOBUF_PREFIX;
use super::mirror_pods::{Manifest, SYSTEM_PODS, manifest_of};
use super::node_names::live_values;
use crate::datadir::bolt::{Image, ReadAt};

const NODES: &str = "/registry/minions/";

/// Before Kubernetes 1.24, the name goes on with the minor release.
const KUBELET_CONFIG: &str = "/registry/configmaps/kube-system/kubelet-config";

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredKubernetes {
    /// None of them counts as ready, because the status in a database proves nothing.
    pub nodes: Vec<ListedNode>,
    /// The configuration that kubeadm gives every kubelet.
    pub kubelet_config: Option<String>,
    /// The manifests of the static pods in `kube-system`, by their Node and by their own name.
    pub manifests: BTreeMap<String, BTreeMap<String, String>>,
}

/// Flags and variables may hold credentials.
impl fmt::Debug for StoredKubernetes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredKubernetes").finish_non_exhaustive()
    }
}

enum Object {
    Manifest(Manifest),
    Node(ListedNode),
    KubeletConfig(String),
}

impl StoredKubernetes {
    /// Reads the objects under the default prefix.
    ///
    /// # Errors
    /// The database can't be read, or is damaged.
    pub fn read<R: ReadAt>(image: &Image<R>) -> Result<Self, SnapshotError> {
        let mut stored = Self::default();
        for object in live_values(image, decode)? {
            match object {
                Object::Manifest(Manifest { node, name, text }) => {
                    stored.manifests.entry(node).or_default().insert(name, text);
                }
                Object::Node(node) => stored.nodes.push(node),
                // The name without a release sorts first, and is the newest.
                Object::KubeletConfig(text) => drop(stored.kubelet_config.get_or_insert(text)),
            }
        }
        Ok(stored)
    }
}

fn decode(key: &str, value: &[u8]) -> Option<Object> {
    let unwrapped = || {
        Some(
            Envelope::decode(value.strip_prefix(PROTOBUF_PREFIX)?)
                .ok()?
                .object,
        )
    };
    if key.starts_with(SYSTEM_PODS) {
        return manifest_of(value).map(Object::Manifest);
    }
    if key.starts_with(KUBELET_CONFIG) {
        let mut map = ConfigMap::decode(&unwrapped()?[..]).ok()?;
        return map.data.remove("kubelet").map(Object::KubeletConfig);
    }
    let name = key.strip_prefix(NODES)?;
    let node = Node::decode(&unwrapped()?[..]).ok()?;
    let mut addresses = node.status.unwrap_or_default().addresses.into_iter();
    let internal = addresses.find(|it| it.kind == "InternalIP");
    let labels = node.metadata?.labels;
    let has_role = |role: &str| labels.contains_key(&format!("node-role.kubernetes.io/{role}"));
    Some(Object::Node(ListedNode {
        name: name.to_owned(),
        address: internal.and_then(|it| it.address.parse().ok()),
        is_control_plane: has_role("control-plane") || has_role("master"),
        is_ready: false,
        is_cordoned: false,
        release: None,
    }))
}

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(bytes = "vec", tag = "2")]
    object: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct ConfigMap {
    #[prost(btree_map = "string, string", tag = "2")]
    data: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Node {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Labels>,
    #[prost(message, optional, tag = "3")]
    status: Option<NodeStatus>,
}

#[derive(Clone, PartialEq, Message)]
struct Labels {
    #[prost(btree_map = "string, string", tag = "11")]
    labels: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct NodeStatus {
    #[prost(message, repeated, tag = "5")]
    addresses: Vec<NodeAddress>,
}

#[derive(Clone, PartialEq, Message)]
struct NodeAddress {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    address: String,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_value_makes_the_decoder_panic(object: Vec<u8>, rest: Vec<u8>) {
            let wrapped = [PROTOBUF_PREFIX, &Envelope { object }.encode_to_vec()].concat();
            for key in [KUBELET_CONFIG, SYSTEM_PODS, "/registry/minions/w1"] {
                decode(key, &wrapped);
                prop_assert!(decode(key, &[b"k8s:enc:", &rest[..]].concat()).is_none());
            }
        }
    }
}
