//! Lists and tries the APIs that an apiserver passes on to other servers, such as metrics-server.

use etcdha_host::http::request::HttpRequest;
use etcdha_model::kubernetes::{AggregatedApi, ProbeResult};
use serde_json::Value;

use super::nodes::items;
use super::probes::send_twice;
use super::{ApiAccess, ApiError, Pages};

/// The apiserver gives this label to the entries for its own APIs and for custom resources.
const REGISTERED_BY_OTHERS: &str = "/apis/apiregistration.k8s.io/v1/apiservices\
    ?labelSelector=%21kube-aggregator.kubernetes.io%2Fautomanaged";

/// Lists the APIs that a Service serves.
pub async fn aggregated_apis(access: &ApiAccess) -> Result<Vec<AggregatedApi>, ApiError> {
    let all = Pages::new(access, REGISTERED_BY_OTHERS).collect(describe);
    Ok(all.await?.into_iter().flatten().collect())
}

fn describe(object: &Value) -> Option<AggregatedApi> {
    let spec = &object["spec"];
    let service = |field: &str| spec["service"][field].as_str();
    let mut conditions = items(&object["status"]["conditions"]);
    let unavailable = conditions.find(|it| it["type"] == "Available" && it["status"] == "False");
    Some(AggregatedApi {
        group: spec["group"].as_str()?.to_owned(),
        version: spec["version"].as_str()?.to_owned(),
        service: format!("{}/{}", service("namespace")?, service("name")?),
        unavailable: unavailable.and_then(|it| Some(it["message"].as_str()?.to_owned())),
    })
}

/// Asks for the API's list of resources, as every client's discovery does.
pub async fn reaches_aggregated(access: &ApiAccess, api: &AggregatedApi) -> ProbeResult {
    let path = format!("/apis/{}/{}", api.group, api.version);
    match send_twice(access, HttpRequest::get(&path)).await {
        Ok(_) => ProbeResult::Passed,
        // Every user may read this path, so a 401 or a 403 means that the other server does not
        // accept the apiserver's certificate for the front proxy.
        Err(error) if error.status() != Some(429) => {
            ProbeResult::Failed(api.unavailable.clone().unwrap_or(error.to_string()))
        }
        Err(error) => ProbeResult::Unknown(error.to_string()),
    }
}
