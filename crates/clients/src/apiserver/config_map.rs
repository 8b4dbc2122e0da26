//! Reads single entries of ConfigMaps.

use etcdha_model::kubernetes::config_map_path;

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
