//! Where the API keeps ConfigMaps.

/// The path of a ConfigMap in the API.
pub fn config_map_path(namespace: &str, name: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps/{name}")
}
