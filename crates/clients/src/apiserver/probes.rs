//! Requests that show whether one apiserver does its work. None of them changes anything.

use std::net::IpAddr;

use etcdha_host::http::request::{HttpRequest, HttpResponse};
use etcdha_model::kubernetes::ProbeResult;
use etcdha_model::{ApiserverUrl, Host};
use jiff::Timestamp;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::node_list::TABLE;
use super::nodes::items;
use super::{Credentials, Pages, with_quick_reads};

/// The apiserver decrypts each Secret to fill the table, but sends only names, types and sizes. More
/// than one is read, because they may have different keys.
const SECRETS: &str = "/api/v1/secrets?includeObject=None&limit=100";

const NODE_LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

const SERVICE: &str = "/api/v1/namespaces/default/services/kubernetes";

pub(super) const SERVICE_SLICE: &str =
    "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";

/// Before Kubernetes 1.21, there is only this.
const SERVICE_ENDPOINTS: &str = "/api/v1/namespaces/default/endpoints/kubernetes";

/// Lets the apiserver read Secrets from etcd, without receiving their contents.
pub async fn reads_secrets(access: &ApiAccess) -> ProbeResult {
    let request = HttpRequest {
        accept: Some(TABLE),
        ..HttpRequest::get(SECRETS)
    };
    match access.send_checked(request).await {
        Ok(_) => ProbeResult::Passed,
        Err(ApiError::Refused {
            status: 500,
            message,
            ..
        }) => ProbeResult::Failed(message),
        // An apiserver waits for a KMS that does not answer.
        Err(error) if error.is_timeout() => ProbeResult::Failed(error.to_string()),
        Err(error) => ProbeResult::Unknown(error.to_string()),
    }
}

/// Lets the apiserver connect to the kubelet of a Node, as it does for `kubectl logs`.
pub async fn reaches_kubelet(access: &ApiAccess, node: &str) -> ProbeResult {
    let path = format!("/api/v1/nodes/{node}/proxy/healthz/ping");
    match send_twice(access, HttpRequest::get(&path)).await {
        Ok(_) => ProbeResult::Passed,
        Err(error) => kubelet_failure(error),
    }
}

/// Sends a request that the apiserver passes on to another server. A timeout usually means that this
/// server is silent, but a busy apiserver has one too. So the request gets a second chance.
pub(super) async fn send_twice(
    access: &ApiAccess,
    request: HttpRequest<'_>,
) -> Result<HttpResponse, ApiError> {
    let send = || with_quick_reads(access.send_checked(request.clone()));
    match send().await {
        Err(error) if error.is_timeout() => send().await,
        result => result,
    }
}

fn kubelet_failure(error: ApiError) -> ProbeResult {
    match error {
        ApiError::NoResponse(ref cause) if error.is_timeout() => {
            ProbeResult::Failed(cause.reason.clone())
        }
        // The apiserver has refused our own user, and did not ask the kubelet.
        ApiError::Refused { ref message, .. } if message.contains("cannot get resource") => {
            ProbeResult::Unknown(error.to_string())
        }
        ApiError::Refused {
            status: 401 | 403 | 500..,
            message,
            ..
        } => ProbeResult::Failed(message),
        _ => ProbeResult::Unknown(error.to_string()),
    }
}

/// Checks that a client without credentials gets an answer from a server that its CA verifies.
pub async fn answers_anonymously(access: &ApiAccess) -> ProbeResult {
    let access = ApiAccess {
        credentials: Credentials {
            ca: access.credentials.ca.clone(),
            identity: None,
            token: None,
        },
        ..access.clone()
    };
    let ask = || access.send(HttpRequest::get("/version"));
    // A balancer may have chosen an apiserver that has just stopped.
    if ask().await.is_ok() {
        return ProbeResult::Passed;
    }
    ask()
        .await
        .map_or_else(|it| ProbeResult::Failed(it.reason), |_| ProbeResult::Passed)
}

/// Returns the Nodes whose kubelets have stopped renewing their Leases, each with the seconds since.
pub async fn lapsed_node_leases(access: &ApiAccess) -> Result<Vec<(String, i64)>, ApiError> {
    let now = time_of(access).await?;
    let leases = Pages::new(access, NODE_LEASES).collect(|lease| lapse_of(lease, now));
    Ok(leases.await?.into_iter().flatten().collect())
}

/// Returns true if an apiserver lists a Node's Lease as much older than etcd has it. Lists come from a
/// cache, which misses all changes after etcd's revision has gone back.
pub async fn has_stale_cache(access: &ApiAccess, node: &str) -> Result<bool, ApiError> {
    let stored = access
        .object(&format!("{NODE_LEASES}/{node}"))
        .await?
        .unwrap_or_default();
    let path = format!("{NODE_LEASES}?resourceVersion=0&fieldSelector=metadata.name%3D{node}");
    let cached = access.object(&path).await?.unwrap_or_default();
    let renewed = renewal_of(&stored).map(Timestamp::as_second);
    Ok(renewed.is_some_and(|at| lapse_of(&cached["items"][0], at).is_some()))
}

/// Returns true if Kubernetes, Calico or Cilium has a policy that may limit the connections of pods.
pub async fn has_network_policies(access: &ApiAccess) -> Result<bool, ApiError> {
    for kind in [
        "networking.k8s.io/v1/networkpolicies",
        "crd.projectcalico.org/v1/networkpolicies",
        "crd.projectcalico.org/v1/globalnetworkpolicies",
        "cilium.io/v2/ciliumnetworkpolicies",
        "cilium.io/v2/ciliumclusterwidenetworkpolicies",
    ] {
        let list = access.object(&format!("/apis/{kind}?limit=1")).await?;
        if list.is_some_and(|it| it["items"][0].is_object()) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn renewal_of(lease: &Value) -> Option<Timestamp> {
    lease["spec"]["renewTime"].as_str()?.parse().ok()
}

/// Returns an apiserver's time in seconds, because the operator's clock may be wrong. The clocks of the
/// nodes have a rule of their own.
pub(super) async fn time_of(access: &ApiAccess) -> Result<i64, ApiError> {
    let answer = access.send_checked(HttpRequest::get("/version")).await?;
    answer.date.ok_or_else(|| ApiError::Unreadable {
        request: "GET /version".to_owned(),
        reason: "the answer has no date".to_owned(),
    })
}

fn lapse_of(lease: &Value, now: i64) -> Option<(String, i64)> {
    let age = now - renewal_of(lease)?.as_second();
    let name = lease["metadata"]["name"].as_str()?;
    (age > lease["spec"]["leaseDurationSeconds"].as_i64()?).then(|| (name.to_owned(), age))
}

/// The address and port at which pods reach the API.
pub async fn kubernetes_service_url(access: &ApiAccess) -> Result<Option<ApiserverUrl>, ApiError> {
    let service = access.object(SERVICE).await?.unwrap_or_default();
    let address = service["spec"]["clusterIP"]
        .as_str()
        .and_then(|it| it.parse().ok());
    let port = service["spec"]["ports"][0]["port"]
        .as_u64()
        .and_then(|it| it.try_into().ok());
    Ok(address
        .zip(port)
        .map(|(address, port)| ApiserverUrl::https(Host::Ip(address), port)))
}

/// The addresses to which the Service `kubernetes` leads.
pub async fn kubernetes_service_addresses(access: &ApiAccess) -> Result<Vec<IpAddr>, ApiError> {
    if let Some(slice) = access.object(SERVICE_SLICE).await? {
        let ready =
            items(&slice["endpoints"]).filter(|entry| entry["conditions"]["ready"] != false);
        let addresses = ready.flat_map(|entry| items(&entry["addresses"]));
        return Ok(addresses
            .filter_map(|ip| ip.as_str()?.parse().ok())
            .collect());
    }
    let endpoints = access.object(SERVICE_ENDPOINTS).await?.unwrap_or_default();
    let entries = items(&endpoints["subsets"]).flat_map(|subset| items(&subset["addresses"]));
    Ok(entries
        .filter_map(|entry| entry["ip"].as_str()?.parse().ok())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_of_our_own_request_says_nothing_about_the_kubelet() {
        for (status, message, is_failure) in [
            (
                403,
                "Forbidden (user=kube-apiserver-kubelet-client, verb=get)",
                true,
            ),
            (
                503,
                "error trying to reach service: connection refused",
                true,
            ),
            (403, "User \"a\" cannot get resource \"nodes/proxy\"", false),
            (429, "Too many requests", false),
        ] {
            let result = kubelet_failure(ApiError::Refused {
                request: "GET /x".to_owned(),
                status,
                message: message.to_owned(),
            });
            assert_eq!(
                matches!(result, ProbeResult::Failed(_)),
                is_failure,
                "{message}"
            );
        }
    }
}
