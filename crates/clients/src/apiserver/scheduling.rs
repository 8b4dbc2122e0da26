//! Finds the Nodes on which a pod may run, by their taints, labels and conditions. Free resources
//! and the affinity between pods are not considered.

use etcdha_model::kubernetes::NodeState;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::{items, state_of};
use super::pages::Pages;

/// Returns the ready Nodes that take a pod with this `spec`; null stands for an ordinary pod. The
/// search ends at two, which is enough to tell whether one Node is the only one.
pub async fn nodes_that_take(access: &ApiAccess, spec: &Value) -> Result<Vec<String>, ApiError> {
    some_nodes_that_take(access, spec, 2).await
}

/// As [`nodes_that_take`], but the search ends when it has found `enough`.
pub async fn some_nodes_that_take(
    access: &ApiAccess,
    spec: &Value,
    enough: usize,
) -> Result<Vec<String>, ApiError> {
    let mut pages = Pages::new(access, "/api/v1/nodes");
    let mut names = Vec::new();
    while names.len() < enough
        && let Some(nodes) = pages.next_page().await?
    {
        let suitable = nodes.iter().filter(|node| takes(node, spec));
        names.extend(
            suitable.filter_map(|node| node["metadata"]["name"].as_str().map(str::to_owned)),
        );
    }
    Ok(names)
}

/// True if a Node is gone, or its kubelet no longer reports. A Node that only lacks a network plugin
/// is not ready either, but its kubelet starts pods on the host's network.
pub async fn has_stopped_reporting(access: &ApiAccess, name: &str) -> Result<bool, ApiError> {
    let Some(node) = access.object(&format!("/api/v1/nodes/{name}")).await? else {
        return Ok(true);
    };
    Ok(items(&node["status"]["conditions"])
        .any(|condition| condition["type"] == "Ready" && condition["status"] == "Unknown"))
}

fn takes(node: &Value, spec: &Value) -> bool {
    let labels = &node["metadata"]["labels"];
    let mut selector = spec["nodeSelector"].as_object().into_iter().flatten();
    let required =
        &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let is_tolerated = |taint: &Value| {
        taint["effect"] == "PreferNoSchedule"
            || items(&spec["tolerations"]).any(|toleration| tolerates(toleration, taint))
    };
    let is_met = |term: &Value| {
        let fields = serde_json::json!({"metadata.name": node["metadata"]["name"]});
        items(&term["matchExpressions"]).all(|expression| meets(labels, expression))
            && items(&term["matchFields"]).all(|expression| meets(&fields, expression))
    };
    state_of(node) == NodeState::Ready
        && items(&node["spec"]["taints"]).all(is_tolerated)
        && selector.all(|(key, value)| labels[key] == *value)
        && (required.is_null() || items(&required["nodeSelectorTerms"]).any(is_met))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let covers =
        |field: &str| text(&toleration[field]).is_empty() || toleration[field] == taint[field];
    let has_value =
        toleration["operator"] == "Exists" || text(&toleration["value"]) == text(&taint["value"]);
    covers("key") && covers("effect") && has_value
}

fn meets(labels: &Value, expression: &Value) -> bool {
    let label = &labels[text(&expression["key"])];
    let is_listed = items(&expression["values"]).any(|value| value == label);
    let number = |value: &Value| text(value).parse::<i64>().ok();
    let numbers = number(label).zip(number(&expression["values"][0]));
    match text(&expression["operator"]) {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => !label.is_null(),
        "DoesNotExist" => label.is_null(),
        "Gt" => numbers.is_some_and(|(label, bound)| label > bound),
        "Lt" => numbers.is_some_and(|(label, bound)| label < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(spec: &Value) -> Value {
        json!({
            "metadata": {"name": "m1", "labels": {"os": "linux"}},
            "spec": spec,
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        })
    }

    #[test]
    fn taints_keep_pods_away_unless_they_are_tolerated() {
        let tainted = |effect| node(&json!({"taints": [{"key": "master", "effect": effect}]}));
        assert!(takes(&tainted("PreferNoSchedule"), &Value::Null));
        assert!(!takes(&tainted("NoSchedule"), &Value::Null));
        assert!(!takes(&node(&json!({"unschedulable": true})), &Value::Null));
        for (toleration, expected) in [
            (json!({"key": "master", "effect": "NoSchedule"}), true),
            (json!({"operator": "Exists"}), true),
            (json!({"key": "other", "operator": "Exists"}), false),
            (json!({"key": "master", "effect": "NoExecute"}), false),
            (json!({"key": "master", "value": "x"}), false),
        ] {
            let spec = json!({"tolerations": [toleration]});
            assert_eq!(takes(&tainted("NoSchedule"), &spec), expected, "{spec}");
        }
    }

    #[test]
    fn selectors_and_required_affinity_must_match() {
        let node = node(&Value::Null);
        assert!(takes(&node, &json!({"nodeSelector": {"os": "linux"}})));
        assert!(!takes(&node, &json!({"nodeSelector": {"os": "windows"}})));
        for (operator, expected) in [("In", true), ("NotIn", false), ("DoesNotExist", false)] {
            let term = json!({"matchExpressions": [{"key": "os", "operator": operator, "values": ["linux"]}]});
            let spec = json!({"affinity": {"nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]},
            }}});
            assert_eq!(takes(&node, &spec), expected, "{operator}");
        }
    }
}
