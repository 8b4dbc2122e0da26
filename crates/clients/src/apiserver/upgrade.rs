//! Finds what stands in the way of an upgrade of Kubernetes, and what one has left unfinished.

use etcdha_model::KubernetesVersion;
use serde_json::{Value, json};

use super::access::ApiAccess;
use super::error::ApiError;
use super::key_users::{full_name, metrics};
use super::pages::Pages;
use super::probes::SERVICE_SLICE;

/// The label of a Node whose turn in an upgrade has begun and not ended.
pub const UPGRADE_MARK: &str = "etcdha.dev/upgrading";

/// Lists the Nodes that have [`UPGRADE_MARK`].
pub async fn marked_nodes(access: &ApiAccess) -> Result<Vec<String>, ApiError> {
    let path = format!("/api/v1/nodes?labelSelector={UPGRADE_MARK}");
    let name = |node: &Value| node["metadata"]["name"].as_str().map(str::to_owned);
    let names = Pages::new(access, &path)
        .of_metadata()
        .collect(name)
        .await?;
    Ok(names.into_iter().flatten().collect())
}

/// Lists the disruption budgets that allow no eviction now, as `NAMESPACE/NAME`.
pub async fn exhausted_budgets(access: &ApiAccess) -> Result<Vec<String>, ApiError> {
    let if_exhausted = |budget: &Value| {
        let status = &budget["status"];
        let is_exhausted = status["disruptionsAllowed"] == 0 && status["currentHealthy"] != 0;
        is_exhausted.then(|| full_name(budget))
    };
    let pages = Pages::new(access, "/apis/policy/v1/poddisruptionbudgets");
    let names = pages.collect(if_exhausted).await?;
    Ok(names.into_iter().flatten().collect())
}

/// Lists the APIs that `release` no longer has, and that this apiserver was asked for since its start.
pub async fn removed_apis_in_use(
    access: &ApiAccess,
    release: &KubernetesVersion,
) -> Result<Vec<String>, ApiError> {
    Ok(removed_apis(&metrics(access).await?, release))
}

fn removed_apis(metrics: &str, release: &KubernetesVersion) -> Vec<String> {
    let removed = |line: &str| {
        let labels = line.strip_prefix("apiserver_requested_deprecated_apis{")?;
        let label = |name: &str| {
            let mut values = labels.split(',').filter_map(|it| it.strip_prefix(name));
            values.next()?.split('"').nth(1)
        };
        let minor = label("removed_release=")?
            .strip_prefix("1.")?
            .parse()
            .ok()?;
        let [group, version, resource] = ["group=", "version=", "resource="].map(label);
        let api = format!("{}/{}", group?, version?);
        let name = format!("{} of {}", resource?, api.trim_start_matches('/'));
        release.at_least(minor).then_some(name)
    };
    metrics.lines().filter_map(removed).collect()
}

/// Takes an address out of the endpoints of the Service `kubernetes`, unless it is the only one.
///
/// # Errors
/// The apiserver refuses, with status 409 if the endpoints have just changed.
pub async fn remove_from_service(access: &ApiAccess, address: &str) -> Result<(), ApiError> {
    let slice = access.object(SERVICE_SLICE).await?.unwrap_or_default();
    let mut endpoints = slice["endpoints"].as_array().cloned().unwrap_or_default();
    endpoints.retain(|endpoint| endpoint["addresses"][0] != address);
    if endpoints.is_empty() {
        return Ok(());
    }
    let version = &slice["metadata"]["resourceVersion"];
    let patch = json!({"metadata": {"resourceVersion": version}, "endpoints": endpoints});
    access.patch(SERVICE_SLICE, &patch).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_apis_that_the_release_lacks_are_named() {
        let line = |group: &str, removed: &str| {
            format!(
                "apiserver_requested_deprecated_apis{{group=\"{group}\",removed_release=\"{removed}\",\
                 resource=\"things\",subresource=\"\",version=\"v1beta1\"}} 1\n"
            )
        };
        let lines = [("a.k8s.io", "1.34"), ("", "1.34"), ("b", "1.35"), ("c", "")];
        let metrics = lines.map(|(group, removed)| line(group, removed)).concat();
        assert_eq!(
            removed_apis(&metrics, &"1.34.0".parse().unwrap()),
            ["things of a.k8s.io/v1beta1", "things of v1beta1"]
        );
    }
}
