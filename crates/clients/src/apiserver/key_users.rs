//! Finds the workloads that notice a rotation of keys.

use etcdha_host::http::request::HttpRequest;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::items;
use super::pages::Pages;

const RUNNING_PODS: &str = "/api/v1/pods?fieldSelector=status.phase%3DRunning";

/// An apiserver's metrics grow with the kinds of objects in the cluster.
const MAX_METRICS: usize = 256 << 20;

/// A token that a kubelet keeps fresh for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountedToken {
    /// The pod, as `NAMESPACE/NAME`.
    pub pod: String,
    /// The token's file, below the kubelet's directory.
    pub path: String,
}

pub(super) fn full_name(object: &Value) -> String {
    let [namespace, name] = ["namespace", "name"].map(|field| text(&object["metadata"][field]));
    format!("{namespace}/{name}")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Lists the tokens of the pods that run on a Node. A kubelet refreshes none for a pod that is ending.
pub async fn mounted_tokens(access: &ApiAccess, node: &str) -> Result<Vec<MountedToken>, ApiError> {
    let path = format!("{RUNNING_PODS},spec.nodeName%3D{node}");
    Ok(Pages::new(access, &path).collect(tokens_of).await?.concat())
}

pub(super) fn tokens_of(pod: &Value) -> Vec<MountedToken> {
    let mut tokens = Vec::new();
    if !pod["metadata"]["deletionTimestamp"].is_null() {
        return tokens;
    }
    let uid = text(&pod["metadata"]["uid"]);
    for volume in items(&pod["spec"]["volumes"]) {
        let sources = items(&volume["projected"]["sources"]);
        for file in sources.filter_map(|source| source["serviceAccountToken"]["path"].as_str()) {
            let volume = text(&volume["name"]);
            tokens.push(MountedToken {
                pod: full_name(pod),
                path: format!("pods/{uid}/volumes/kubernetes.io~projected/{volume}/{file}"),
            });
        }
    }
    tokens
}

/// Returns true if, since its start, an apiserver has accepted a token that its pod should have read
/// again long before.
pub async fn has_seen_stale_tokens(access: &ApiAccess) -> Result<bool, ApiError> {
    let metrics = metrics(access).await?;
    let mut lines = metrics.lines();
    let count = lines.find_map(|line| line.strip_prefix("serviceaccount_stale_tokens_total "));
    Ok(count.is_some_and(|count| count != "0"))
}

pub(super) async fn metrics(access: &ApiAccess) -> Result<String, ApiError> {
    let request = HttpRequest {
        max_body: MAX_METRICS,
        ..HttpRequest::get("/metrics")
    };
    Ok(access.send_checked(request).await?.body)
}

/// Lists the DaemonSets as `NAMESPACE/NAME`, each with the images of its containers.
pub async fn daemon_set_images(access: &ApiAccess) -> Result<Vec<(String, Vec<String>)>, ApiError> {
    let describe = |set: &Value| {
        let pod = &set["spec"]["template"]["spec"];
        let containers = items(&pod["containers"]).chain(items(&pod["initContainers"]));
        let images = containers.map(|container| text(&container["image"]).to_owned());
        (full_name(set), images.collect())
    };
    Pages::new(access, "/apis/apps/v1/daemonsets")
        .collect(describe)
        .await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_projected_tokens_of_pods_that_stay_are_listed() {
        let sources = json!([{"configMap": {}}, {"serviceAccountToken": {"path": "token"}}]);
        let mut pod = json!({
            "metadata": {"namespace": "a", "name": "b", "uid": "7"},
            "spec": {"volumes": [{"name": "c", "emptyDir": {}}, {"name": "api", "projected": {"sources": sources}}]},
        });
        let expected = MountedToken {
            pod: "a/b".to_owned(),
            path: "pods/7/volumes/kubernetes.io~projected/api/token".to_owned(),
        };
        assert_eq!(tokens_of(&pod), [expected]);
        pod["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z");
        assert_eq!(tokens_of(&pod), []);
    }
}
