//! The fields of a pod in kube-system that tell where it runs and whether it works.

use etcdha_model::kubernetes::{PODS, Pod};
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::items;
use super::pages::Pages;

/// Lists the pods that a query selects.
pub(super) async fn list_pods(access: &ApiAccess, query: &str) -> Result<Vec<Pod>, ApiError> {
    let path = format!("{PODS}?{query}");
    Pages::new(access, &path).collect(pod_of).await
}

fn pod_of(pod: &Value) -> Pod {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let metadata = &pod["metadata"];
    let status = &pod["status"];
    let states = || items(&status["containerStatuses"]).map(|container| &container["state"]);
    let is_terminating = !metadata["deletionTimestamp"].is_null();
    let is_ready = items(&status["conditions"])
        .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
    let required =
        &pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let intended_node = &required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0];
    let labels = metadata["labels"].as_object().into_iter().flatten();
    Pod {
        name: text(&metadata["name"]).unwrap_or_default(),
        labels: labels
            .filter_map(|(key, value)| Some((key.clone(), text(value)?)))
            .collect(),
        owner: text(&metadata["ownerReferences"][0]["name"]),
        node: text(&pod["spec"]["nodeName"]).or_else(|| text(intended_node)),
        host_address: status["hostIP"].as_str().and_then(|ip| ip.parse().ok()),
        is_running: states().next().is_some() && states().all(|state| state["running"].is_object()),
        is_ready: is_ready && !is_terminating,
        is_terminating,
        state: states()
            .find_map(|state| text(&state["waiting"]["reason"]))
            .or_else(|| states().find_map(|state| text(&state["terminated"]["reason"])))
            .or_else(|| text(&status["phase"]))
            .unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_works_only_if_its_status_says_so() {
        let mut object = json!({
            "metadata": {"name": "a"},
            "spec": {"nodeName": "m1"},
            "status": {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": "True"}],
                "containerStatuses": [{"state": {"running": {}}}],
            },
        });
        let pod = pod_of(&object);
        assert!(pod.is_running && pod.is_ready, "{pod:?}");

        object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        object["status"]["containerStatuses"][0]["state"] = json!({"waiting": {"reason": "Pull"}});
        let pod = pod_of(&object);
        assert!(!pod.is_running && !pod.is_ready, "{pod:?}");
        assert_eq!(pod.state, "Pull");
        assert_eq!(pod_of(&json!(7)), Pod::default());
    }
}
