//! Reads single entries of ConfigMaps.

use std::collections::BTreeMap;

use etcdha_model::kubernetes::config_map_path;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::access::ApiAccess;
use super::error::ApiError;

/// Returns the text under `key`; `None` if there is no such ConfigMap or key.
pub async fn config_map_entry(
    access: &ApiAccess,
    namespace: &str,
    name: &str,
    key: &str,
) -> Result<Option<String>, ApiError> {
    let object = access.object(&config_map_path(namespace, name)).await?;
    Ok(object.and_then(|object| object["data"][key].as_str().map(str::to_owned)))
}

/// Reads one of etcdha's ConfigMaps in `kube-system`, whose values are JSON. It may not exist.
pub(super) async fn config_map_entries<T: DeserializeOwned>(
    access: &ApiAccess,
    name: &str,
) -> Result<BTreeMap<String, T>, ApiError> {
    let path = config_map_path("kube-system", name);
    let object = access.object(&path).await?.unwrap_or_default();
    let entries = object["data"].as_object().into_iter().flatten();
    let entries = entries.map(|(key, text)| {
        let value = serde_json::from_str(text.as_str().unwrap_or_default());
        let value = value.map_err(|error| ApiError::Unreadable {
            request: format!("GET {path}"),
            reason: format!("{key}: {error}"),
        })?;
        Ok((key.clone(), value))
    });
    entries.collect()
}

/// Stores an entry in such a ConfigMap, or with `None` deletes the entry.
pub(super) async fn store_config_map_entry(
    access: &ApiAccess,
    name: &str,
    key: &str,
    value: Option<Value>,
) -> Result<(), ApiError> {
    let data = json!({key: value.as_ref().map(Value::to_string)});
    let (path, patch) = (config_map_path("kube-system", name), json!({"data": data}));
    match access.patch(&path, &patch).await {
        Err(error) if error.status() == Some(404) && value.is_none() => Ok(()),
        Err(error) if error.status() == Some(404) => {
            let object = json!({"metadata": {"name": name}, "data": data});
            let collection = "/api/v1/namespaces/kube-system/configmaps";
            match access.create(collection, &object).await {
                // The step of another host has just created it.
                Err(error) if error.status() == Some(409) => access.patch(&path, &patch).await,
                result => result,
            }
        }
        result => result,
    }
}
