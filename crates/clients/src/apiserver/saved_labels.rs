//! Keeps the labels of a Node while its reinstalled host joins again.
//!
//! They are in a ConfigMap between the deletion of the old Node and the end of the join, so that a run
//! which is killed meanwhile does not lose them.

use std::collections::BTreeMap;

use etcdha_model::kubernetes::config_map_path;
use serde_json::{Value, json};

use super::access::ApiAccess;
use super::config_map::{config_map_entries, store_config_map_entry};
use super::error::ApiError;

pub const CONFIG_MAP: &str = "etcdha-node-labels";

/// The kubelet and the join set these from what the host is now. A master's role also tells `apply` that
/// its join has ended.
const NOT_SAVED: [&str; 7] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
];

type Labels = BTreeMap<String, String>;

/// Saves the labels of a Node. If it is gone already, those from an earlier call stay.
pub async fn save_labels(access: &ApiAccess, node: &str) -> Result<(), ApiError> {
    let Some(object) = access.object(&node_path(node)).await? else {
        return Ok(());
    };
    let mut labels = labels_of(&object);
    labels.retain(|name, _| !NOT_SAVED.contains(&name.as_str()));
    store_config_map_entry(access, CONFIG_MAP, node, Some(json!(labels))).await
}

/// Returns the names of the Nodes whose labels are saved.
pub async fn nodes_with_saved_labels(access: &ApiAccess) -> Result<Vec<String>, ApiError> {
    let saved = config_map_entries::<Labels>(access, CONFIG_MAP).await?;
    Ok(saved.into_keys().collect())
}

/// Gives a Node the saved labels that it lacks, and then forgets them.
pub async fn restore_labels(access: &ApiAccess, node: &str) -> Result<(), ApiError> {
    let mut saved = config_map_entries::<Labels>(access, CONFIG_MAP).await?;
    let Some(mut labels) = saved.remove(node) else {
        return Ok(());
    };
    let path = node_path(node);
    let present = labels_of(&access.object(&path).await?.unwrap_or_default());
    labels.retain(|name, _| !present.contains_key(name));
    access
        .patch(&path, &json!({"metadata": {"labels": labels}}))
        .await?;
    if saved.is_empty() {
        return access
            .delete(&config_map_path("kube-system", CONFIG_MAP))
            .await;
    }
    store_config_map_entry(access, CONFIG_MAP, node, None).await
}

fn node_path(node: &str) -> String {
    format!("/api/v1/nodes/{node}")
}

fn labels_of(node: &Value) -> Labels {
    serde_json::from_value(node["metadata"]["labels"].clone()).unwrap_or_default()
}
