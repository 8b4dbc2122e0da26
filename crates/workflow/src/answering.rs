//! Finds the hosts that can be used, and a master through which Kubernetes can be asked.

use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ensure_ready_with_retries};
use etcdha_engine::load_credentials;
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat};
use etcdha_model::MemberSpec;
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::ApiClient;

use crate::{Cluster, ObserveError};

/// The members whose hosts can be logged in to. The others are left alone: a large cluster always
/// has one that is down, and a worker must be able to join while a master is.
pub(crate) fn reachable(spec: &Cluster) -> Vec<&MemberSpec> {
    let is_up = |member| spec.host(member).login_error().is_none().then_some(member);
    parallel_map(&spec.members, is_up)
        .into_iter()
        .flatten()
        .collect()
}

/// Finds the first master that has an administrator's kubeconfig and a ready apiserver.
pub(crate) async fn find_source(
    spec: &Cluster,
    reachable: &[&MemberSpec],
    timeout: Duration,
) -> Result<(Node, ApiClient, ApiAccess), ObserveError> {
    let mut reasons = Vec::new();
    for member in spec.control_planes() {
        if !reachable.contains(&member) {
            reasons.push(format!("{}: it can't be reached by ssh", member.name));
            continue;
        }
        let (node, api) = (spec.node(member), api_of(spec, member, &member.name));
        if !stat::exists(node.path(ADMIN_CONF))? {
            continue;
        }
        let credentials = load_credentials(&api.credentials, std::slice::from_ref(&node));
        let access = credentials.map(|credentials| ApiAccess {
            url: api.url.clone(),
            hosts: spec.hosts.clone(),
            credentials,
            timeout,
        });
        let why = match access {
            Ok(mut access) => match ensure_ready_with_retries(&access).await {
                Ok(()) => {
                    access.timeout = ApiClient::TIMEOUT.max(timeout);
                    return Ok((node, api, access));
                }
                Err(why) => why,
            },
            Err(error) => error.to_string(),
        };
        reasons.push(format!("{}: {why}", member.name));
    }
    Err(no_apiserver(&reasons).into())
}
