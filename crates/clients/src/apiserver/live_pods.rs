//! Lists and evicts the pods that have not ended.

use etcdha_model::kubernetes::config_map_path;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::access::ApiAccess;
use super::error::ApiError;
use super::key_users::{full_name, tokens_of};
use super::nodes::items;
use super::pages::Pages;

const UNFINISHED: &str = "fieldSelector=status.phase%21%3DSucceeded,status.phase%21%3DFailed";

/// A pod that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LivePod {
    /// `NAMESPACE/NAME`.
    pub name: String,
    pub uid: String,
    /// The UID of the controller that would replace it. A Job would lose its work, so that is none.
    pub controller: Option<String>,
    pub is_of_job: bool,
    /// True for a static pod and for that of a DaemonSet, which no eviction moves.
    pub is_bound_to_node: bool,
    /// The Node that it runs on.
    pub node: String,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// True if it has a token, and a container from before pods were given their present CA. Most
    /// clients read the CA only when they start. Only [`live_pods`] finds this out.
    pub is_older: bool,
}

impl LivePod {
    pub fn namespace(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// True if nothing would start it again after an eviction.
    pub fn lacks_controller(&self) -> bool {
        self.controller.is_none() && !self.is_of_job && !self.is_bound_to_node
    }
}

/// Lists the pods of a Node that have not ended.
pub async fn pods_on_node(access: &ApiAccess, node: &str) -> Result<Vec<LivePod>, ApiError> {
    let path = format!("/api/v1/pods?{UNFINISHED},spec.nodeName%3D{node}");
    list(access, &path, Timestamp::MIN).await
}

/// Lists the pods of a namespace that have not ended.
pub async fn pods_in_namespace(access: &ApiAccess, name: &str) -> Result<Vec<LivePod>, ApiError> {
    let path = format!("/api/v1/namespaces/{name}/pods?{UNFINISHED}");
    list(access, &path, Timestamp::MIN).await
}

async fn list(
    access: &ApiAccess,
    path: &str,
    ca_changed: Timestamp,
) -> Result<Vec<LivePod>, ApiError> {
    let describe = |pod: &Value| describe(pod, ca_changed);
    Pages::new(access, path).collect(describe).await
}

/// Lists the pods of all namespaces that have not ended.
pub async fn live_pods(access: &ApiAccess) -> Result<Vec<LivePod>, ApiError> {
    let path = config_map_path("kube-system", "kube-root-ca.crt");
    let published = access.object(&path).await?.unwrap_or_default();
    let changes = items(&published["metadata"]["managedFields"]);
    let changed = changes.filter_map(|change| time(&change["time"])).max();
    let path = format!("/api/v1/pods?{UNFINISHED}");
    list(access, &path, changed.unwrap_or(Timestamp::MAX)).await
}

/// Lists the names of the older pods.
pub async fn pods_older_than_root_ca(access: &ApiAccess) -> Result<Vec<String>, ApiError> {
    let pods = live_pods(access).await?.into_iter();
    Ok(pods.filter(|pod| pod.is_older).map(|it| it.name).collect())
}

fn describe(pod: &Value, changed: Timestamp) -> LivePod {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (metadata, status) = (&pod["metadata"], &pod["status"]);
    // A sidecar is an init container that keeps running.
    let containers =
        items(&status["containerStatuses"]).chain(items(&status["initContainerStatuses"]));
    let mut starts = containers.filter_map(|it| time(&it["state"]["running"]["startedAt"]));
    let controller = items(&metadata["ownerReferences"]).find(|it| it["controller"] == true);
    let kind = controller.and_then(|it| it["kind"].as_str());
    let is_static = !metadata["annotations"]["kubernetes.io/config.mirror"].is_null();
    LivePod {
        is_of_job: kind == Some("Job"),
        is_bound_to_node: is_static || kind == Some("DaemonSet"),
        node: text(&pod["spec"]["nodeName"]),
        name: full_name(pod),
        uid: text(&metadata["uid"]),
        controller: controller
            .filter(|it| it["kind"] != "Job")
            .map(|it| text(&it["uid"])),
        is_ready: items(&status["conditions"])
            .any(|it| it["type"] == "Ready" && it["status"] == "True"),
        is_terminating: !metadata["deletionTimestamp"].is_null(),
        is_older: starts.any(|start| start <= changed) && !tokens_of(pod).is_empty(),
    }
}

fn time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}

/// Evicts a pod, unless it is gone or another one has its name by now.
///
/// # Errors
/// With the status 429, its disruption budget does not allow that now.
pub async fn evict(access: &ApiAccess, pod: &LivePod) -> Result<(), ApiError> {
    let (namespace, name) = pod.name.split_once('/').unwrap_or_default();
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"namespace": namespace, "name": name},
        "deleteOptions": {"preconditions": {"uid": pod.uid}},
    });
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
    match access.create(&path, &eviction).await {
        Err(error) if matches!(error.status(), Some(404 | 409)) => Ok(()),
        result => result,
    }
}
