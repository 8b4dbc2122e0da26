//! Decides the taints and the labels of a new master's Node. Pure.
//!
//! A node that has joined keeps its taints, so one that took pods still takes them. A bare host gets
//! the model's.

use etcdha_inventory::nodes::{ClusterNodes, Model, Newcomer, Newcomers, NodeFacts};
use etcdha_manifest::kubeadm::JoiningNode;
use etcdha_model::some_of;
use serde_json::{Value, json};

use crate::Planning;
use crate::request::NodesRequest;

pub(super) const ROLE_PREFIX: &str = "node-role.kubernetes.io/";
pub(super) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// With this label, load balancers such as MetalLB send the node no traffic.
pub(super) const NO_LOAD_BALANCER: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The labels that each kubelet or kubeadm sets by itself begin like this.
const AUTOMATIC_LABELS: [&str; 3] = [
    "beta.kubernetes.io/",
    "kubernetes.io/",
    "node.kubernetes.io/",
];

/// Kubernetes sets such taints for a Node's present condition.
const CONDITION_TAINTS: [&str; 2] = ["node.cloudprovider.kubernetes.io/", "node.kubernetes.io/"];

pub(super) fn give(model: &Model, node: &NodeFacts, newcomer: &mut Newcomer) {
    if node.member.is_worker() {
        return;
    }
    let mut taints = lasting_taints(model.node());
    if let Some(own) = model.nodes.get(node.node_name()) {
        taints = lasting_taints(own);
    } else {
        give_bare(model, &mut newcomer.join);
    }
    let is_reserved = taints.iter().any(|taint| {
        let key = taint["key"].as_str().unwrap_or_default();
        key.starts_with(ROLE_PREFIX) && repels(taint)
    });
    let is_passed_on = |(name, _): &(String, String)| {
        name.starts_with(ROLE_PREFIX) || (is_reserved && name == NO_LOAD_BALANCER)
    };
    newcomer.labels = labels(model.node()).filter(is_passed_on).collect();
    newcomer.labels.entry(CONTROL_PLANE.to_owned()).or_default();
}

/// The kubelet registers its Node with these, so a run that is killed can't lose them.
fn give_bare(model: &Model, join: &mut JoiningNode) {
    join.taints = lasting_taints(model.node());
    let own = labels(model.node()).filter(|label| is_operators(model, label));
    let own: Vec<_> = own.map(|(name, value)| format!("{name}={value}")).collect();
    if !own.is_empty() {
        join.kubelet_flags
            .push(("node-labels".to_owned(), own.join(",")));
    }
}

/// A label with a prefix belongs to a program or describes the hardware, such as the zone.
fn is_operators(model: &Model, (name, value): &(String, String)) -> bool {
    !name.contains('/') && *value != model.node_name
}

/// Says which masters take pods afterwards, and which of the model's labels and annotations are not
/// copied.
pub(super) fn explain(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    model: &Model,
    newcomers: &mut Newcomers,
) {
    if !facts.masters().any(NodeFacts::is_joining) {
        return;
    }
    let of_bare = request.inputs.kubeadm.join_taints().cloned();
    let of_bare = of_bare.unwrap_or_else(|| lasting_taints(model.node()));
    let takes_pods = |master: &&NodeFacts| {
        let own = model.nodes.get(master.node_name()).map(lasting_taints);
        !own.as_ref().unwrap_or(&of_bare).iter().any(repels)
    };
    let (open, tainted): (Vec<_>, Vec<_>) = facts.masters().partition(takes_pods);
    let names =
        |masters: &[&NodeFacts]| some_of(masters.iter().map(|node| node.member.name.as_str()));
    newcomers
        .differences
        .push(match (open.is_empty(), tainted.is_empty()) {
            (true, _) => "All masters are tainted and take no ordinary pods.".to_owned(),
            (_, true) => format!("All masters take pods: {}.", names(&open)),
            _ => format!(
                "Masters that take pods: {}. Taints keep pods off {}.",
                names(&open),
                names(&tainted)
            ),
        });
    let is_left_out = |label: &(String, String)| {
        let mut handled = AUTOMATIC_LABELS.iter().chain([&ROLE_PREFIX]);
        !is_operators(model, label) && !handled.any(|prefix| label.0.starts_with(prefix))
    };
    let left_out = labels(model.node()).filter(is_left_out);
    let mut left_out: Vec<_> = left_out.map(|(name, _)| name).collect();
    let annotations = model.node()["metadata"]["annotations"].as_object();
    let annotations = annotations.into_iter().flat_map(|fields| fields.keys());
    // Kubernetes sets its own annotations for each Node.
    left_out.extend(
        annotations
            .filter(|name| !name.contains("kubernetes.io/"))
            .cloned(),
    );
    if !left_out.is_empty() && facts.masters().any(|master| !master.has_joined()) {
        newcomers.warnings.push(format!(
            "These labels and annotations may describe only {}, so they are not copied: {}.",
            model.member.name,
            some_of(left_out.iter().map(String::as_str))
        ));
    }
}

pub(super) fn labels(node: &Value) -> impl Iterator<Item = (String, String)> {
    let labels = node["metadata"]["labels"].as_object().into_iter().flatten();
    labels.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
}

/// The taints that somebody has given a Node, without the times at which they were added.
pub(super) fn lasting_taints(node: &Value) -> Vec<Value> {
    let taints = node["spec"]["taints"].as_array().into_iter().flatten();
    let lasting = taints.filter(|taint| {
        let key = taint["key"].as_str().unwrap_or_default();
        !CONDITION_TAINTS
            .iter()
            .any(|prefix| key.starts_with(prefix))
    });
    let plain = |taint: &Value| {
        let value = taint["value"].as_str().unwrap_or_default();
        json!({"key": taint["key"], "value": value, "effect": taint["effect"]})
    };
    lasting.map(plain).collect()
}

fn repels(taint: &Value) -> bool {
    taint["effect"] != "PreferNoSchedule"
}
