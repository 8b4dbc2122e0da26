//! Plans `node clean --hand-back`, after which a cluster runs without etcdha.
//!
//! Invariant: a node keeps its front end until all nodes have reached the API by the operator's
//! endpoint, and kubeadm's configuration has it. Data and snapshots stay, and so do the keys that only
//! earlier snapshots need.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_inventory::Inventory;
use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::node_setup::{Server, SetupPart};
use etcdha_inventory::nodes::{ClusterNodes, Resolved};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::kubeadm::kube_proxy::alias_of;
use etcdha_model::request::{CertificateRequest, Query};
use etcdha_model::{
    ClusterSpec, Endpoint, FrontendSpec, Host, MemberSpec, NodeName, Refusal, RefusalId, advice,
    some_of,
};
use etcdha_steps::{
    Action, CleanFrontend, DeleteRecords, DeleteSecrets, EditKubeProxy, KubeProxyEdit, Plan,
    PublishFrontend, Step, Target, UpdateKubeadmConfig,
};

use super::stage::of_steps;
use super::{ApplyFacts, certificates, clients, http_proxy, kube_proxy};
use crate::guards::rotation::ensure_no_rotation;
use crate::kubeadm_config::update::by_hand;

/// The command's name in plans.
pub const COMMAND: &str = "node clean";

/// What the phases read besides the nodes.
pub const NEEDS: [SetupPart; 2] = [SetupPart::Certificates, SetupPart::KubeletUnits];

/// The phases, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Certificates,
    /// The nodes reach the endpoint, and then use it.
    Clients,
    Kubeadm,
    Hosts,
}

/// What etcdha has on a host.
#[derive(Clone, Debug)]
pub struct Installed {
    pub name: NodeName,
    /// The steps that take the front end's name out of `/etc/hosts`.
    pub name_removals: Vec<Action>,
    pub has_front_end: bool,
    /// The steps that remove its proxies and its backup jobs.
    pub service_removals: Vec<Action>,
    /// The store's credentials, and the keys that were replaced.
    pub secrets: Vec<PathBuf>,
    pub programs: Vec<PathBuf>,
    /// What stays although it is etcdha's, or from etcdha.
    pub kept: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct HandBackFacts {
    /// Its cluster is that of [`handed_back`].
    pub observed: ApplyFacts,
    pub hosts: Vec<Installed>,
    /// etcdha's ConfigMaps.
    pub records: Vec<String>,
    /// The endpoint that the operator has named.
    pub endpoint: Option<Endpoint>,
    /// True if that has the name which the front end has had, so that only DNS is going to resolve it.
    pub keeps_name: bool,
}

/// Returns the cluster as it is afterwards. It has no name for the certificates but the endpoint's, so
/// that no other edit of the file is carried out.
pub fn handed_back(spec: &ClusterSpec, endpoint: Option<&Endpoint>) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.frontend = FrontendSpec::default();
    spec.apiserver.control_plane_endpoint = endpoint.cloned();
    spec.apiserver.cert_sans = Vec::from_iter(endpoint.map(|it| it.host.bare()));
    spec.absent.clear();
    spec
}

/// Refuses unless every host can be changed.
///
/// # Errors
/// `host-unreachable`.
pub fn ensure_all_reached(unreachable: &[MemberSpec]) -> Result<(), Refusal> {
    let names = some_of(unreachable.iter().map(|it| it.name.as_str()));
    let what = format!("{names} can't be reached, and would keep etcdha");
    let fix = advice!("{} says why", Query::CheckNodes);
    (names.is_empty()).ok_or_else(|| Refusal::new(RefusalId::HostUnreachable, what, fix))
}

/// Refuses a cluster that would not work without etcdha. `spec` still has the front end, and
/// `older_pods` have only a replaced CA.
///
/// # Errors
/// A rotation is unfinished, or a node would lose the API.
pub fn check(
    spec: &ClusterSpec,
    facts: &HandBackFacts,
    rotation: &Inventory,
    older_pods: &[String],
) -> Result<(), Refusal> {
    ensure_no_rotation(rotation)?;
    if !older_pods.is_empty() {
        let pods = some_of(older_pods.iter().map(String::as_str));
        let what = format!("kubeadm would cut off the pods from before the last rotation: {pods}");
        let fix = advice!("finish that first: {}", CertificateRequest::FINISH_ROTATION);
        return Err(Refusal::new(RefusalId::CaRotating, what, fix));
    }
    let Some(nodes) = &facts.observed.nodes else {
        let what = "the cluster has no Kubernetes that could use an endpoint";
        return (facts.endpoint.is_none()).ok_or_else(|| unusable(what, "name none"));
    };
    let has_front_end = facts.hosts.iter().any(|host| host.has_front_end);
    if has_front_end && spec.frontend.vip.is_none() {
        return Err(unusable(
            "the nodes have a front end that the cluster file lacks, and it may serve the endpoint",
            "set frontend.vip and apiserver.controlPlaneEndpoint as the nodes have them",
        ));
    }
    if facts.endpoint.is_none() && has_front_end {
        let fix = "after --hand-back, name a load balancer for the apiservers, or one master's address \
                   and port";
        return Err(unusable(
            "the nodes reach the API through the front end",
            fix,
        ));
    }
    if facts.endpoint.is_some() && !nodes.other_nodes.is_empty() {
        let names = some_of(nodes.other_nodes.iter().map(|it| it.name.as_str()));
        let what =
            format!("{names} would keep the old endpoint, because the cluster file lacks it");
        let fix = "add each Node to the cluster file, with ssh: and its role, or delete it";
        return Err(Refusal::new(RefusalId::NodeUndeclared, what, fix));
    }
    Ok(())
}

/// Refuses an endpoint that a node can't use afterwards. `spec` still has the front end, and `is_open`
/// says whether the node can connect to the endpoint.
///
/// # Errors
/// `endpoint-unusable`.
pub fn check_way(spec: &ClusterSpec, way: &Resolved, is_open: bool) -> Result<(), Refusal> {
    let (frontend, node, server) = (&spec.frontend, &way.node.name, &way.server);
    let of_proxy = frontend.proxy.program.and(frontend.proxy.address);
    let is_ours = |it: &IpAddr| [frontend.vip, frontend.second_vip, of_proxy].contains(&Some(*it));
    let why = if way.addresses.is_empty() {
        format!("{node} can't resolve {}", server.host)
    } else if way.addresses.iter().any(is_ours) {
        format!("{server} is served by etcdha itself")
    } else if !is_open {
        format!("{node} can't connect to {server}")
    } else {
        return Ok(());
    };
    let fix = "name a load balancer that all nodes reach, or one master's address and port";
    Err(unusable(why, fix))
}

fn unusable(what: impl Into<String>, fix: &'static str) -> Refusal {
    Refusal::new(RefusalId::EndpointUnusable, what.into(), fix)
}

impl Part {
    pub const ALL: [Self; 4] = [
        Self::Certificates,
        Self::Clients,
        Self::Kubeadm,
        Self::Hosts,
    ];

    /// Plans what is still missing.
    ///
    /// # Errors
    /// A certificate can't be issued, or kubeadm's configuration can't be edited.
    pub fn plan(self, facts: &HandBackFacts) -> Result<Plan, Refusal> {
        let setup = &facts.observed.setup;
        let steps = match (self, facts.observed.require_nodes().ok(), &facts.endpoint) {
            (Self::Hosts, ..) => facts.hosts.iter().flat_map(removals).collect(),
            (Self::Certificates, Some((spec, _)), Some(_)) => {
                certificates::plan(spec, setup, &[Server::Apiserver])?
            }
            (Self::Clients, Some((spec, nodes)), Some(endpoint)) => {
                let mut steps = http_proxy::plan(spec, nodes, setup)?;
                steps.extend(move_clients(facts, spec, nodes, endpoint));
                steps
            }
            (Self::Kubeadm, Some((_, nodes)), _) => update_config_maps(facts, nodes)?,
            _ => Vec::new(),
        };
        let headline = match self {
            Self::Certificates => "add the endpoint to the certificates",
            Self::Clients => "let clients use the endpoint",
            Self::Kubeadm => "update the ConfigMaps",
            Self::Hosts => "remove etcdha from the hosts",
        };
        Ok(Plan {
            headline: headline.to_owned(),
            ..of_steps(steps)
        })
    }
}

fn move_clients(
    facts: &HandBackFacts,
    spec: &ClusterSpec,
    nodes: &ClusterNodes,
    endpoint: &Endpoint,
) -> Vec<Step> {
    let (mut steps, mut nodes) = (Vec::new(), nodes.clone());
    // Programs keep their connections through the front end, and pods their copy of `/etc/hosts`.
    if facts.keeps_name && facts.hosts.iter().any(|host| host.has_front_end) {
        for host in &facts.hosts {
            let removals = host.name_removals.iter().cloned();
            steps.extend(removals.map(|action| Step::new(&host.name, action)));
        }
        for node in &mut nodes.nodes {
            node.is_restart_due |= node.kubelet_server() == Some(endpoint);
        }
        for found in &mut nodes.config_maps {
            found.is_restart_due |= found.map == ConfigMap::KubeProxy;
        }
    }
    let mut edits = kube_proxy::before_frontend(spec, &nodes).steps;
    edits.retain(|step| matches!(step.action, Action::EditKubeProxy(_)));
    if let Host::Dns(name) = &endpoint.host
        && alias_of(&nodes.kube_proxy.daemon_set, name).is_some()
    {
        let edit = KubeProxyEdit::Alias {
            name: name.clone(),
            address: None,
        };
        let api = nodes.api.clone();
        let action = Action::EditKubeProxy(EditKubeProxy { api, edit });
        edits.push(Step::new(Target::Cluster, action));
    }
    let mut moves = clients::move_to(Some(endpoint.clone()), spec, &nodes).steps;
    let waits = moves.extract_if(.., |step| matches!(step.action, Action::WaitApi(_)));
    steps.extend(Vec::from_iter(waits).into_iter().chain(edits).chain(moves));
    steps
}

fn update_config_maps(facts: &HandBackFacts, nodes: &ClusterNodes) -> Result<Vec<Step>, Refusal> {
    let (api, before) = (&nodes.api, &nodes.kubeadm.text);
    let (mut config, _) = ClusterConfiguration::parse(before).map_err(by_hand)?;
    if let Some(endpoint) = &facts.endpoint {
        config
            .set_endpoint(&endpoint.to_string())
            .map_err(by_hand)?;
    }
    let mut actions = Vec::new();
    if !config.changes.is_empty() {
        actions.push(Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
            url: api.url.clone(),
            credentials: api.credentials.clone(),
            before: before.clone(),
            after: config.text().map_err(by_hand)?,
            what: Some("set the endpoint".to_owned()),
        }));
    }
    if nodes.published_frontend.is_some() {
        actions.push(Action::PublishFrontend(Box::new(PublishFrontend {
            api: api.clone(),
            from: nodes.published_frontend.clone(),
            to: None,
        })));
    }
    if !facts.records.is_empty() {
        actions.push(Action::DeleteRecords(DeleteRecords {
            api: api.clone(),
            names: facts.records.clone(),
        }));
    }
    let steps = actions.into_iter().map(|it| Step::new(Target::Cluster, it));
    Ok(steps.collect())
}

/// The program goes last, because the units run it until they are stopped.
fn removals(host: &Installed) -> Vec<Step> {
    let mut actions = host.service_removals.clone();
    let front_end = Action::CleanFrontend(CleanFrontend {});
    actions.extend(host.has_front_end.then_some(front_end));
    for (what, paths) in [
        ("replaced keys and credentials", &host.secrets),
        ("etcdha's program", &host.programs),
    ] {
        actions.extend((!paths.is_empty()).then(|| {
            Action::DeleteSecrets(DeleteSecrets {
                what: what.to_owned(),
                paths: paths.clone(),
            })
        }));
    }
    let steps = actions.into_iter().map(|it| Step::new(&host.name, it));
    steps.map(Step::independent).collect()
}

/// Returns what the operator has to know before agreeing. `spec` still has the front end.
pub fn warnings(
    spec: &ClusterSpec,
    facts: &HandBackFacts,
    one_master: Option<&NodeName>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if spec.backup.is_some() {
        warnings.push("The scheduled backups end. Their snapshots are kept.".to_owned());
    }
    if let Some(address) = spec.frontend.proxy.program.and(spec.frontend.proxy.address) {
        warnings.push(format!("Clients outside the cluster lose {address}."));
    }
    if let Some(master) = one_master.filter(|_| spec.control_planes().count() > 1) {
        warnings.push(format!(
            "While {master} is down, the other nodes have no API."
        ));
    }
    if let Some(endpoint) = &facts.endpoint {
        warnings.push(format!(
            "Give {endpoint} to your own kubeconfigs, such as ~/.kube/config on the masters, and to a \
             network plugin that names the apiserver."
        ));
    }
    warnings
}

/// Says what stays on the hosts.
pub fn remarks(facts: &HandBackFacts) -> Vec<String> {
    let hosts = facts.hosts.iter().filter(|host| !host.kept.is_empty());
    let remarks = hosts.map(|host| {
        let paths = Vec::from_iter(host.kept.iter().map(|it| it.display().to_string()));
        let (name, paths) = (&host.name, paths.join(", "));
        format!("{name} keeps {paths}. Delete each when you no longer need it.")
    });
    remarks.collect()
}
