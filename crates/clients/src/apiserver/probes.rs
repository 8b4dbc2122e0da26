//! Requests that show whether one apiserver does its work. None of them changes anything.

use std::net::IpAddr;

use etcdha_host::http::request::HttpRequest;
use etcdha_model::kubernetes::ProbeResult;

use super::access::ApiAccess;
use super::error::ApiError;
use super::node_list::TABLE;
use super::nodes::items;

/// The apiserver decrypts each Secret to fill the table, but sends only names, types and sizes. More
/// than one is read, because they may have different keys.
const SECRETS: &str = "/api/v1/secrets?includeObject=None&limit=100";

const SERVICE_SLICE: &str =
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
        Err(error) => ProbeResult::Unknown(error.to_string()),
    }
}

/// Lets the apiserver connect to the kubelet of a Node, as it does for `kubectl logs`.
pub async fn reaches_kubelet(access: &ApiAccess, node: &str) -> ProbeResult {
    let path = format!("/api/v1/nodes/{node}/proxy/healthz/ping");
    match access.send_checked(HttpRequest::get(&path)).await {
        Ok(_) => ProbeResult::Passed,
        Err(error) => kubelet_failure(error),
    }
}

fn kubelet_failure(error: ApiError) -> ProbeResult {
    match error {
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
