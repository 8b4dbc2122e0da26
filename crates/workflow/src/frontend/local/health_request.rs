//! Sends one request to a health endpoint on this host.

use std::time::Duration;

use etcdha_host::http::request::HttpError;
use etcdha_host::{Hosts, http};
use etcdha_model::EtcdUrl;

/// Returns the HTTP status code of a GET of `path`.
///
/// # Errors
/// If there is no response within `timeout`.
pub async fn get_status(url: &EtcdUrl, path: &str, timeout: Duration) -> Result<u16, HttpError> {
    let response = http::request::get(&Hosts::default(), url, path, None, timeout).await?;
    Ok(response.status)
}
