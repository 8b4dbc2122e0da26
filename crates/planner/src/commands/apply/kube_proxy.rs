//! Plans what kube-proxy needs before the front end arrives, and before it uses the endpoint.
//!
//! All nodes share one ConfigMap. A node that `apply` can't reach has no front end, so its
//! kube-proxy could not resolve the endpoint's name. Until that node is finished, the pods get the
//! old server's address as a second address of that name.

use etcdha_inventory::nodes::{ClusterNodes, ConfigMapFacts, NodeFacts};
use etcdha_manifest::kubeadm::kube_proxy::alias_of;
use etcdha_model::{ClusterSpec, Endpoint, Host, some_of};
use etcdha_steps::{Action, EditKubeProxy, KubeProxyEdit, Plan, Step, Target};

use super::clients;
use super::endpoint::shared_endpoint;

/// Plans the edits and the restart that come before the front end is installed.
pub fn before_frontend(spec: &ClusterSpec, facts: &ClusterNodes) -> Plan {
    let mut plan = Plan::default();
    let (Some(config_map), Some(endpoint)) = (facts.kube_proxy_map(), shared_endpoint(spec)) else {
        return plan;
    };
    let has_frontend = spec.frontend.vip.is_some();
    let is_moving = config_map.server != endpoint;
    let addresses = spec
        .frontend
        .vip
        .into_iter()
        .chain(spec.frontend.second_vip);
    let mut edits = vec![KubeProxyEdit::Exclude(addresses.collect())];
    if has_frontend || is_moving {
        edits.push(KubeProxyEdit::Bypass((&endpoint).into()));
    }
    if has_frontend && is_moving && !facts.other_nodes.is_empty() {
        edits.extend(fallback(spec, facts, config_map, &endpoint));
    }
    edits.retain(|edit| facts.kube_proxy.lacks(edit));
    plan.differences = Vec::from_iter(edits.iter().map(|edit| describe(facts, edit)));
    plan.steps = Vec::from_iter(edits.into_iter().map(|edit| step(facts, edit)));
    // A master that serves resolves the endpoint to itself, and may never have a front end.
    let gets_frontend =
        |node: &NodeFacts| node.has_joined() && node.frontend.is_empty() && !node.has_apiserver();
    let installs = has_frontend && facts.nodes.iter().any(gets_frontend);
    // A run may have been killed between an edit and its restart.
    if !plan.is_empty() || (installs && config_map.is_restart_due) {
        let restart = clients::set_config_map_server(facts, config_map, &config_map.server);
        plan.steps.push(restart);
    }
    if installs && !is_moving && matches!(endpoint.host, Host::Dns(_)) {
        plan.differences.push(format!(
            "On each node, the name {} will lead to the front end.",
            endpoint.host
        ));
        plan.steps.push(step(facts, KubeProxyEdit::Restart));
    }
    plan
}

/// Returns the steps after which kube-proxy runs the image `to`, if it has had `from`.
pub(crate) fn change_image(facts: &ClusterNodes, from: String, to: String) -> Vec<Step> {
    let Some(config_map) = facts.kube_proxy_map() else {
        return Vec::new();
    };
    let edit = Some(KubeProxyEdit::Image { from, to }).filter(|edit| facts.kube_proxy.lacks(edit));
    let restart = (edit.is_some() || config_map.is_restart_due)
        .then(|| clients::set_config_map_server(facts, config_map, &config_map.server));
    let edit = edit.map(|edit| step(facts, edit));
    edit.into_iter().chain(restart).collect()
}

/// Returns true if a phase of `apply` is going to delete the pods of kube-proxy.
pub fn is_restart_planned(spec: &ClusterSpec, facts: &ClusterNodes) -> bool {
    let moves = |step: &Step| matches!(&step.action, Action::SetConfigMapServer(set) if set.name == "kube-proxy");
    !before_frontend(spec, facts).is_empty() || clients::plan(spec, facts).steps.iter().any(moves)
}

/// Returns the step that removes the fallback address, once every Node has the front end.
pub fn fallback_removal(spec: &ClusterSpec, facts: &ClusterNodes) -> Option<Step> {
    let Host::Dns(name) = shared_endpoint(spec)?.host else {
        return None;
    };
    alias_of(&facts.kube_proxy.daemon_set, &name)?;
    let is_due = spec.frontend.vip.is_some() && facts.other_nodes.is_empty();
    is_due.then(|| {
        step(
            facts,
            KubeProxyEdit::Alias {
                name,
                address: None,
            },
        )
    })
}

fn fallback(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    config_map: &ConfigMapFacts,
    endpoint: &Endpoint,
) -> Option<KubeProxyEdit> {
    let Host::Dns(name) = &endpoint.host else {
        return None;
    };
    let is_old_server = |address: &_| config_map.server.host == Host::Ip(*address);
    let mut masters = spec.control_planes().map(|master| master.address);
    let source = spec.member(&facts.source).map(|master| master.address);
    Some(KubeProxyEdit::Alias {
        name: name.clone(),
        address: Some(masters.find(is_old_server).or(source)?),
    })
}

/// Returns true if a node without a front end can reach the endpoint through that fallback.
pub fn can_fall_back(spec: &ClusterSpec, endpoint: &Endpoint) -> bool {
    matches!(endpoint.host, Host::Dns(_)) && endpoint.port == spec.apiserver.port
}

fn describe(facts: &ClusterNodes, edit: &KubeProxyEdit) -> String {
    match edit {
        KubeProxyEdit::Exclude(_) => {
            "kube-proxy runs in the mode ipvs, and gets the front end's address in excludeCIDRs."
                .to_owned()
        }
        KubeProxyEdit::Bypass(url) => {
            format!("kube-proxy gets {} in its NO_PROXY.", url.endpoint().host)
        }
        KubeProxyEdit::Image { to, .. } => format!("kube-proxy gets the image {to}."),
        KubeProxyEdit::Alias { .. } | KubeProxyEdit::Restart => format!(
            "kube-proxy keeps a master's address as a fallback until apply has reached {}.",
            some_of(facts.other_nodes.iter().map(|node| node.name.as_str()))
        ),
    }
}

fn step(facts: &ClusterNodes, edit: KubeProxyEdit) -> Step {
    let api = facts.api.clone();
    let action = Action::EditKubeProxy(EditKubeProxy { api, edit });
    Step::new(Target::Cluster, action)
}
