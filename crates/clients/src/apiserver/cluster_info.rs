//! The first request of a joining host, which has no CA yet.

use std::time::Duration;

use etcdha_host::Hosts;
use etcdha_host::http::request::get_unverified;
use etcdha_model::ApiserverUrl;
use etcdha_model::kubernetes::config_map_path;
use serde_json::Value;

use super::error::ApiError;

/// Reads `cluster-info` without verifying the server, and without sending credentials. The caller may
/// use only a CA from it, after comparing that with a known hash.
///
/// # Errors
/// The server does not answer, or does not show the ConfigMap to anonymous clients.
pub async fn unverified_cluster_info(
    url: &ApiserverUrl,
    timeout: Duration,
) -> Result<Value, ApiError> {
    let path = config_map_path("kube-public", "cluster-info");
    let request = format!("GET {url}{path}");
    let response = get_unverified(&Hosts::default(), &url.0, &path, timeout).await?;
    if response.status != 200 {
        return Err(ApiError::refused(&request, &response));
    }
    serde_json::from_str(&response.body).map_err(|error| ApiError::Unreadable {
        request,
        reason: error.to_string(),
    })
}
