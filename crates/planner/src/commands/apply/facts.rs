//! Interprets what the collector has read about a running cluster, and refuses what can't be read.

use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::nodes::{KubeadmFacts, NodeFacts};
use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeconfigServerError, server_of};
use etcdha_manifest::proxy_variables::bypass;
use etcdha_model::request::{Query, WorkflowRequest};
use etcdha_model::{
    ClusterSpec, ComponentSpec, Endpoint, NodeName, Refusal, RefusalId, Topology, advice,
};
use etcdha_steps::{Action, ApiClient, UpdateKubeadmConfig};

use super::preflight::topology_differs;
use crate::commands::apply::endpoint::shared_endpoint;
use crate::credentials::ADMIN_CONF;
use crate::kubeadm_config::update;

/// A kubelet that uses the front end's name has to restart if its process lacks that name in
/// `NO_PROXY`, also if its server stays the same.
pub fn needs_restart_for_proxy(spec: &ClusterSpec, node: &NodeFacts) -> bool {
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_some());
    let used = endpoint.filter(|endpoint| node.kubelet_server() == Some(endpoint));
    used.is_some_and(|used| bypass(&node.kubelet.proxy_variables, &[used.host]).is_some())
}

pub fn no_apiserver(reasons: &[String]) -> Refusal {
    if reasons.is_empty() {
        let what = format!("no master of the cluster file has {ADMIN_CONF}");
        let fix = advice!(
            "correct the cluster file; {} creates a cluster on bare hosts",
            WorkflowRequest::Apply
        );
        return Refusal::new(RefusalId::NoApiserver, what, fix);
    }
    let what = format!("no apiserver can be used\n{}", reasons.join("\n"));
    Refusal::new(
        RefusalId::NoApiserver,
        what,
        advice!("{} shows what is wrong", Query::Status),
    )
}

/// Parses kubeadm's configuration, and merges the cluster file into it. Of a file without an endpoint,
/// only `apiserver.certSANs` is merged.
pub fn kubeadm(
    spec: &ClusterSpec,
    client: &ApiClient,
    text: Option<&str>,
) -> Result<KubeadmFacts, Refusal> {
    let unread = |why: String| {
        let what = format!("the ConfigMap kubeadm-config can't be read: {why}");
        let fix = "apply works on clusters of kubeadm; upload that cluster's configuration: kubeadm \
                   init phase upload-config kubeadm --config FILE";
        Refusal::new(RefusalId::KubeadmConfigUnread, what, fix)
    };
    let text = text.ok_or_else(|| unread("it does not exist".into()))?;
    let (live, api) = ClusterConfiguration::parse(text).map_err(unread)?;
    if live.is_external() != (spec.topology == Topology::External) {
        return Err(topology_differs("kubeadm's configuration"));
    }
    let observed = update::Observed {
        config: Ok(UpdateKubeadmConfig {
            url: client.url.clone(),
            credentials: client.credentials.clone(),
            before: text.to_owned(),
            after: text.to_owned(),
            what: None,
        }),
        etcd_pods: Vec::new(),
    };
    let update = match shared_endpoint(spec) {
        // `components.rs` records those settings, once the masters have served with them.
        Some(_) => update::plan(&without_component_settings(spec), &observed)?,
        None => update::plan_names(spec, &observed)?,
    };
    let config = match update.steps.first().map(|step| &step.action) {
        Some(Action::UpdateKubeadmConfig(step)) => {
            ClusterConfiguration::parse(&step.after).map_err(unread)?.0
        }
        _ => live,
    };
    Ok(KubeadmFacts {
        endpoint: named_server(spec, ConfigMap::KubeadmConfig, text).map_err(unread)?,
        leads_to_one_master: false,
        text: text.to_owned(),
        update,
        config,
        api,
    })
}

/// The server in a ConfigMap's entry. kubeadm's own may have none.
pub fn named_server(
    spec: &ClusterSpec,
    map: ConfigMap,
    text: &str,
) -> Result<Option<Endpoint>, String> {
    if map != ConfigMap::KubeadmConfig {
        return server_of(text.as_bytes())
            .map(Some)
            .map_err(|error| error.to_string());
    }
    let (configuration, _) = ClusterConfiguration::parse(text)?;
    let parse = |text: &str| {
        let with_port = |_| format!("{text}:{}", spec.apiserver.port).parse();
        let endpoint: Result<Endpoint, _> = text.parse().or_else(with_port);
        endpoint.map_err(|error| error.to_string())
    };
    configuration.endpoint().map(parse).transpose()
}

/// Returns the refusal for a node's kubeconfig that names no server.
pub fn unreadable_kubeconfig(node: &NodeName, path: &str, why: &KubeconfigServerError) -> Refusal {
    Refusal::new(
        RefusalId::KubeconfigUnreadable,
        format!("{node}: {path}: {why}"),
        "repair that file",
    )
}

fn without_component_settings(spec: &ClusterSpec) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.apiserver.set_settings(ComponentSpec::default());
    spec.apiserver.encrypt_secrets = false;
    spec.controller_manager = ComponentSpec::default();
    spec.scheduler = ComponentSpec::default();
    spec
}
