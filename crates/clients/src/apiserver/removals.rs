//! The cluster's record of the entries with `state: absent` that have taken effect.
//!
//! It is a ConfigMap, because an entry may stay in some copy of the cluster file for longer than
//! any receipt is fetched.

use std::collections::BTreeMap;

use etcdha_host::http::request::HttpRequest;
use etcdha_model::MemberId;
use etcdha_model::kubernetes::{NodeRemoval, config_map_path};
use jiff::Timestamp;
use serde_json::json;

use super::access::ApiAccess;
use super::error::ApiError;

const CONFIG_MAP: &str = "etcdha-removed-nodes";

/// Reads all removals, by the node's name in the cluster file.
pub async fn read_removals(access: &ApiAccess) -> Result<BTreeMap<String, NodeRemoval>, ApiError> {
    let path = config_map_path("kube-system", CONFIG_MAP);
    let object = access.object(&path).await?.unwrap_or_default();
    let entries = object["data"].as_object().into_iter().flatten();
    let entries = entries.map(|(name, text)| {
        let removal = serde_json::from_str(text.as_str().unwrap_or_default());
        let removal = removal.map_err(|error| ApiError::Unreadable {
            request: format!("GET {path}"),
            reason: format!("{name}: {error}"),
        })?;
        Ok((name.clone(), removal))
    });
    entries.collect()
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
    let data = json!({name: removal.map(|removal| json!(removal).to_string())});
    let path = config_map_path("kube-system", CONFIG_MAP);
    match access.patch(&path, &json!({"data": data})).await {
        Err(error) if error.status() == Some(404) && removal.is_none() => Ok(()),
        Err(error) if error.status() == Some(404) => {
            let object = json!({"metadata": {"name": CONFIG_MAP}, "data": data});
            let collection = "/api/v1/namespaces/kube-system/configmaps";
            access.create(collection, &object).await
        }
        result => result,
    }
}
