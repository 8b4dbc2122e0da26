//! The cluster's record of the entries with `state: absent` that have taken effect.
//!
//! It is a ConfigMap, because an entry may stay in some copy of the cluster file for longer than
//! any receipt is fetched.

use std::collections::BTreeMap;

use etcdha_host::http::request::HttpRequest;
use etcdha_model::MemberId;
use etcdha_model::kubernetes::NodeRemoval;
use jiff::Timestamp;
use serde_json::json;

use super::access::ApiAccess;
use super::config_map::{config_map_entries, store_config_map_entry};
use super::error::ApiError;

pub const CONFIG_MAP: &str = "etcdha-removed-nodes";

/// Reads all removals, by the node's name in the cluster file.
pub async fn read_removals(access: &ApiAccess) -> Result<BTreeMap<String, NodeRemoval>, ApiError> {
    config_map_entries(access, CONFIG_MAP).await
}

/// Returns a removal that begins now. The cluster's clock counts, because it also dates the
/// Nodes and the kubelets' certificates.
pub async fn removal_beginning_now(
    access: &ApiAccess,
    member: Option<MemberId>,
) -> Result<NodeRemoval, ApiError> {
    let date = access.send(HttpRequest::get("/version")).await?.date;
    let at = date.and_then(|second| Timestamp::from_second(second).ok());
    let at = at.unwrap_or_else(Timestamp::now);
    Ok(NodeRemoval { at, member })
}

/// Stores the removal of a node, or with `None` deletes it from the record.
pub async fn store_removal(
    access: &ApiAccess,
    name: &str,
    removal: Option<NodeRemoval>,
) -> Result<(), ApiError> {
    store_config_map_entry(
        access,
        CONFIG_MAP,
        name,
        removal.map(|removal| json!(removal)),
    )
    .await
}
