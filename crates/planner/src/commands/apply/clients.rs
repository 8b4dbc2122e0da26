//! Points the kubeconfigs on the nodes and in ConfigMaps at the endpoint.

use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::matching::endpoint_owner;
use etcdha_inventory::nodes::{ClusterNodes, ConfigMapFacts, NODE_CA, NodeFacts};
use etcdha_model::request::SetupRequest;
use etcdha_model::{ApiserverUrl, ClusterSpec, Endpoint, Host, MemberSpec, NodeName};
use etcdha_steps::{
    Action, ApiClient, BootstrapKubelet, KUBELET_CONF, Kubelet, Plan, ProxyRestart,
    SetConfigMapServer, SetServer, Step, Target, WaitApi, in_batches,
};

use super::endpoint::shared_endpoint;
use super::kube_proxy;
use crate::credentials::admin_conf;

/// Longest wait for the endpoint, in seconds. An apiserver that misses the change of its
/// certificate looks again every minute.
const ENDPOINT_TIMEOUT: u64 = 120;

const OUTSIDE_NOTE: &str = "etcdha does not change kubeconfigs on other machines, nor a network \
                            plugin's own setting of the apiserver's address.";

fn join_note() -> String {
    format!(
        "A plain kubeadm join stops working. Use apply, or on a new worker: {}",
        SetupRequest::JoinWorker
    )
}

pub fn plan(spec: &ClusterSpec, facts: &ClusterNodes) -> Plan {
    move_to(shared_endpoint(spec), spec, facts)
}

/// Like [`plan`], for an endpoint that may be a master's own address.
pub(super) fn move_to(
    endpoint: Option<Endpoint>,
    spec: &ClusterSpec,
    facts: &ClusterNodes,
) -> Plan {
    let steps_of = |node: &NodeFacts| {
        let steps = node.kubeconfigs.iter().filter_map(|(path, server)| {
            let to = endpoint
                .as_ref()
                .filter(|_| !stays(spec, node, path, server));
            set_server(facts, node, path, server, to.unwrap_or(server))
        });
        Vec::from_iter(steps)
    };
    let (masters, workers): (Vec<_>, Vec<_>) =
        facts.nodes.iter().partition(|node| node.has_apiserver());
    let mut changes = Vec::from_iter(masters.into_iter().flat_map(steps_of));
    changes.extend(in_batches(workers.into_iter().map(steps_of).collect()));
    let Some(endpoint) = endpoint else {
        return Plan {
            steps: changes,
            ..Plan::default()
        };
    };
    let removal = kube_proxy::fallback_removal(spec, facts);
    let is_due = |found: &&ConfigMapFacts| {
        let is_edited = removal.is_some() && found.map == ConfigMap::KubeProxy;
        found.server != endpoint || found.is_restart_due || is_edited
    };
    let maps: Vec<_> = facts.config_maps.iter().filter(is_due).collect();
    let is_moving = maps.iter().any(|found| found.server != endpoint);
    changes.extend(removal);
    changes.extend(
        maps.iter()
            .map(|found| set_config_map_server(facts, found, &endpoint)),
    );
    // Nothing uses the endpoint before it has worked on that node.
    let uses_it = |node: &&NodeFacts| {
        let mut own = changes.iter().map(|step| &step.on);
        !maps.is_empty() || !node.has_joined() || own.any(|on| *on == (&node.member.name).into())
    };
    let nodes = facts.nodes.iter().filter(uses_it);
    let waits = nodes.map(|node| wait(facts, node, (&endpoint).into(), ENDPOINT_TIMEOUT));
    let mut steps: Vec<_> = waits.collect();
    steps.append(&mut changes);
    let mut plan = Plan {
        steps,
        ..Plan::default()
    };
    if is_moving {
        plan.add_detail(OUTSIDE_NOTE);
        plan.notes.extend(spec.frontend.vip.map(|_| join_note()));
    }
    plan
}

/// A step that gives a ConfigMap's kubeconfig a server. For kube-proxy it also restarts the pods.
pub fn set_config_map_server(facts: &ClusterNodes, found: &ConfigMapFacts, to: &Endpoint) -> Step {
    let [namespace, name, key] = found.map.location().map(str::to_owned);
    let step = SetConfigMapServer {
        api: facts.api.clone(),
        namespace,
        name,
        key,
        from: (&found.server).into(),
        to: to.into(),
        restart: ProxyRestart::All,
    };
    Step::new(Target::Cluster, Action::SetConfigMapServer(Box::new(step)))
}

/// A step that waits until a node reaches a ready apiserver at `url`.
pub fn wait(facts: &ClusterNodes, node: &NodeFacts, url: ApiserverUrl, seconds: u64) -> Step {
    let wait = WaitApi {
        api: ApiClient {
            url,
            ..facts.api.clone()
        },
        deadline_seconds: seconds,
    };
    Step::new(&node.member.name, Action::WaitApi(wait)).independent()
}

/// A master's kubelet may use its own apiserver, as kubeadm arranges since 1.33. One that has no Node
/// has never got an answer from that, as beside a learner. A loopback address is the operator's own proxy.
fn stays(spec: &ClusterSpec, node: &NodeFacts, path: &str, server: &Endpoint) -> bool {
    let is_own = endpoint_owner(spec, server).is_some_and(|owner| owner.name == node.member.name);
    server.host.is_loopback()
        || (path == KUBELET_CONF && is_own && node.has_apiserver() && node.listed.is_some())
}

/// These steps run on few nodes at a time. A kubelet that restarts reports its pods as not ready until it
/// has probed them, which must not happen to all pods of a Service at once.
fn set_server(
    facts: &ClusterNodes,
    node: &NodeFacts,
    path: &str,
    from: &Endpoint,
    to: &Endpoint,
) -> Option<Step> {
    // Such a kubelet would go on asking the server of its join, with a token that may have expired.
    if path == KUBELET_CONF && node.lacks_certificate {
        let bootstrap = BootstrapKubelet {
            api: facts.api.clone(),
            server: to.into(),
            ca: NODE_CA.into(),
            deadline_seconds: ENDPOINT_TIMEOUT,
        };
        return Some(Step::new(
            &node.member.name,
            Action::BootstrapKubelet(Box::new(bootstrap)),
        ));
    }
    let kubelet = (path == KUBELET_CONF).then(|| Kubelet {
        node: node.node_name().to_owned(),
        api: facts.api.clone(),
    });
    // A kubelet registers its Node only when it starts.
    let restarts = kubelet.is_some() && (node.is_restart_due || node.listed.is_none());
    let step = SetServer {
        path: path.into(),
        from: from.into(),
        to: to.into(),
        kubelet,
    };
    let action = Action::SetServer(Box::new(step));
    (from != to || restarts).then(|| Step::new(&node.member.name, action))
}

/// The apiserver of a master, with the credentials that `holder` has.
pub fn api_of(spec: &ClusterSpec, member: &MemberSpec, holder: &NodeName) -> ApiClient {
    ApiClient {
        url: ApiserverUrl::https(Host::Ip(member.address), spec.apiserver.port),
        credentials: admin_conf(holder),
    }
}
