//! Keeps the copy of the published masters up to date, on a worker that `node join` has set up.
//!
//! Invariant: a server is dropped only for a valid list from a verified apiserver, and only after one
//! of the masters in that list has answered.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, Credentials, config_map_entry};
use etcdha_host::Hosts;
use etcdha_host::files::{self, FileError};
use etcdha_model::{ApiserverUrl, Frontend, Host};
use etcdha_planner::commands::frontend::published::{
    copy_path, keep_servers, render_copy, with_copy, with_servers,
};
use etcdha_planner::frontend_files::config_path;
use etcdha_steps::PublishFrontend;

use super::drains::servers;
use crate::frontend::install::installed;

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why the copy was not updated.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    #[error("can't read the masters from cluster-info")]
    Api(#[from] ApiError),
    #[error("cluster-info has no valid list of masters for this front end")]
    Invalid,
    #[error(transparent)]
    File(#[from] FileError),
}

/// Returns the front end of the file at `path` with the servers of this host's copy; `None` if it
/// follows no list.
pub(super) fn followed(path: &Path, frontend: &Frontend) -> Option<Frontend> {
    if path != config_path() {
        return None;
    }
    let copy = files::read_optional(copy_path()).ok()??;
    with_copy(frontend, str::from_utf8(&copy).ok()?)
}

/// Asks the cluster for its masters, and stores them if they have changed. Does nothing on a node that
/// follows no list.
///
/// # Errors
/// The list can't be read or stored, or is invalid. The copy stays as it is.
pub async fn follow_masters() -> Result<(), FollowError> {
    if files::read_optional(copy_path())?.is_none() {
        return Ok(());
    }
    let Some(own) = installed(&etcdha_host::Host::Local)? else {
        return Ok(());
    };
    let current = followed(&config_path(), &own);
    let (Some(current), Some(key)) = (current, own.services.keys().next()) else {
        return Ok(());
    };
    let ca = files::read(&own.probe.trust.ca)?;
    let endpoint = own.probe.trust.server_name.clone();
    let list = ask(endpoint.unwrap_or(Host::Ip(key.vip)), key.port, &ca).await?;
    let next = list.and_then(|list| with_servers(&own, &list));
    let mut next = next.ok_or(FollowError::Invalid)?;
    if next != current && !any_answers(&next, &ca).await {
        keep_servers(&mut next, &current);
    }
    if next != current {
        files::write_atomic(copy_path(), render_copy(&own, &next).as_bytes(), 0o600)?;
    }
    Ok(())
}

async fn any_answers(frontend: &Frontend, ca: &[u8]) -> bool {
    for server in servers(frontend) {
        if ask(Host::Ip(server.ip()), server.port(), ca).await.is_ok() {
            return true;
        }
    }
    false
}

async fn ask(host: Host, port: u16, ca: &[u8]) -> Result<Option<String>, ApiError> {
    let [namespace, name, key] = PublishFrontend::LOCATION;
    let access = anonymous_access(ApiserverUrl::https(host, port), ca);
    config_map_entry(&access, namespace, name, key).await
}

/// Returns access from this host to an apiserver that `ca` verifies.
pub(crate) fn anonymous_access(url: ApiserverUrl, ca: &[u8]) -> ApiAccess {
    ApiAccess {
        url,
        hosts: Hosts::default(),
        credentials: Credentials {
            ca: ca.to_owned(),
            identity: None,
            token: None,
        },
        timeout: TIMEOUT,
    }
}
