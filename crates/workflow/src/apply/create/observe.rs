//! Decides whether there is a cluster, and collects the facts for creating one. Read-only.

use std::path::Path;

use etcdha_host::{parallel_map, stat};
use etcdha_inventory::Fact;
use etcdha_inventory::nodes::{
    BareHosts, ClusterNodes, EtcdHost, KubeProxyFacts, KubeadmFacts, NODE_CA, Newcomers, NodeFacts,
    is_node,
};
use etcdha_manifest::kubeadm::component::{FLEX_VOLUME_FLAG, WRITABLE_FLEX_VOLUME_DIR};
use etcdha_manifest::kubeadm::{InitConfig, KubeadmApi, UserConfig};
use etcdha_model::host::DataDirState;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, KubernetesVersion, MemberSpec, RefusalId, Topology, advice};
use etcdha_planner::commands::apply as planner;
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::commands::apply::preflight::check_programs;
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::{FirstMember, KubeadmInit, Plan};
use serde_json::Value;

use super::etcd;
use crate::apply::inputs::unusable_config;
use crate::apply::observe::{etcd_hosts, observe_node};
use crate::apply::{ApplyRequest, absent, check_hosts, preflight, shared_files};
use crate::kubeadm::config::{KubeadmKind, KubeadmRequest, render_kubeadm_config};
use crate::{Cluster, ObserveError, Refusal};

/// Hosts without a cluster.
pub(in crate::apply) struct Bare {
    /// The facts, as if the first master served already but had not joined.
    pub(in crate::apply) facts: ClusterNodes,
    pub(in crate::apply) config: InitConfig,
    /// Only a stacked etcd has one.
    pub(in crate::apply) first_member: Option<FirstMember>,
    /// The hosts of an external etcd.
    pub(in crate::apply) external: Vec<EtcdHost>,
    /// True if an earlier `kubeadm init` has not ended.
    pub(in crate::apply) is_resumed: bool,
    pub(in crate::apply) notes: Vec<String>,
}

/// True if no master has finished `kubeadm init` or joined. With a master out of reach, that is not
/// known.
pub(in crate::apply) fn is_due(
    spec: &Cluster,
    skipped: &[MemberSpec],
) -> Result<bool, ObserveError> {
    for master in spec.control_planes() {
        let has = |path: &str| stat::exists(spec.node(master).path(path));
        if skipped.contains(master) || (has(ADMIN_CONF)? && !has(KubeadmInit::UNFINISHED)?) {
            return Ok(false);
        }
    }
    if let Some(member) = skipped.first() {
        let what = format!(
            "{} can't be reached by ssh, and may have a cluster",
            member.name
        );
        return Err(Refusal::new(
            RefusalId::HostRootMissing,
            what,
            advice!("{} says why", Query::CheckNodes),
        )
        .into());
    }
    Ok(true)
}

pub(super) fn observe(request: &ApplyRequest) -> Result<Bare, ObserveError> {
    let spec = &request.spec;
    let first = spec.control_planes().next().ok_or_else(|| {
        let what = "the cluster file has no master";
        let fix = "give a member the role control-plane";
        Refusal::new(RefusalId::NoControlPlaneMembers, what, fix)
    })?;
    let node = spec.node(first);
    let is_resumed = stat::exists(node.path(KubeadmInit::UNFINISHED))?;
    let ca = node.read(Path::new(NODE_CA))?.unwrap_or_default();
    let nodes = observe_nodes(spec, spec.members.iter(), &ca, is_resumed.then_some(first))?;
    let hosts = observe_hosts(request, is_resumed.then_some(first))?;
    let external = hosts.external.clone();
    let mut inventory = request.empty_inventory();
    inventory.bare_hosts = Fact::Known(hosts);
    planner::create::check(&inventory, &nodes, request.add.allow_two)?;
    let founder = nodes.iter().find(|node| node.member == *first);
    let installed = founder
        .map(|node| check_hosts::versions(request, node))
        .transpose()?;
    let (config, api, notes) = configuration(
        spec.spec.clone(),
        &request.inputs.kubeadm,
        first,
        installed.unwrap_or_default(),
    )?;
    let facts = expected_facts(spec, first, nodes, &config, api)?;
    planner::preflight::check_nodes(&facts)?;
    ensure_named_files(spec, first, &config)?;
    ensure_flex_volume_dir(spec, first, &config)?;
    Ok(Bare {
        facts,
        config,
        first_member: planner::create::first_member(spec, first)?,
        external,
        is_resumed,
        notes,
    })
}

/// Observes those of `members` that are nodes. A master whose `kubeadm init` is `resumed` counts as
/// bare.
pub(in crate::apply) fn observe_nodes<'m>(
    spec: &Cluster,
    members: impl Iterator<Item = &'m MemberSpec>,
    ca: &[u8],
    resumed: Option<&MemberSpec>,
) -> Result<Vec<NodeFacts>, ObserveError> {
    let members = members.filter(|it| is_node(it));
    let nodes = parallel_map(members, |it| {
        observe_node(&spec.node(it), it, &[], Some(ca))
    });
    let mut nodes = nodes.into_iter().collect::<Result<Vec<_>, _>>()?;
    for node in nodes
        .iter_mut()
        .filter(|node| Some(&node.member) == resumed)
    {
        node.kubeconfigs.clear();
        node.manifests = [false; 3];
        node.has_etcd = false;
    }
    Ok(nodes)
}

/// Returns the facts as if `first` served already, but had not joined.
pub(in crate::apply) fn expected_facts(
    spec: &Cluster,
    first: &MemberSpec,
    nodes: Vec<NodeFacts>,
    config: &InitConfig,
    api: KubeadmApi,
) -> Result<ClusterNodes, ObserveError> {
    Ok(ClusterNodes {
        source: first.name.clone(),
        api: api_of(spec, first, &first.name),
        kubeadm: KubeadmFacts {
            endpoint: spec.control_plane_endpoint(),
            leads_to_one_master: false,
            text: String::new(),
            update: Plan::default(),
            config: config.cluster.clone(),
            api,
        },
        config_maps: Vec::new(),
        kube_proxy: KubeProxyFacts::default(),
        newcomers: Newcomers::default(),
        addons: Value::Null,
        other_nodes: Vec::new(),
        has_tokens: false,
        nodes,
        etcd_hosts: etcd_hosts(spec, &preflight::reachable(spec))?,
        absent: Vec::new(),
    })
}

/// Looks for what an earlier cluster has left. The data of a master whose `kubeadm init` is repeated
/// does not count.
fn observe_hosts(
    request: &ApplyRequest,
    resumed: Option<&MemberSpec>,
) -> Result<BareHosts, ObserveError> {
    let spec = &request.spec;
    let mut hosts = BareHosts {
        external: etcd::observe(spec)?,
        ..BareHosts::default()
    };
    etcd::add_preparations(request, &mut hosts.external)?;
    let stacked = spec
        .control_planes()
        .filter(|_| spec.topology == Topology::Stacked);
    for master in stacked.filter(|master| Some(*master) != resumed) {
        if spec.node(master).data_dir(spec.data_dir(&master.name))? != DataDirState::Empty {
            hosts.with_data.push(master.name.clone());
        }
    }
    for member in &spec.absent {
        if absent::observe(request, member, &[], None)?.has_joined() {
            hosts.still_joined.push(member.name.clone());
        }
    }
    Ok(hosts)
}

/// Without a declared release, kubeadm would ask the internet for the latest.
pub(in crate::apply) fn configuration(
    mut spec: ClusterSpec,
    user: &UserConfig,
    first: &MemberSpec,
    installed: [Option<KubernetesVersion>; 2],
) -> Result<(InitConfig, KubeadmApi, Vec<String>), ObserveError> {
    let [kubeadm, _] = installed.clone();
    let declared = spec.kubernetes.version.take().or_else(|| user.version());
    spec.kubernetes.version = declared.or(kubeadm);
    check_programs(first, installed, spec.kubernetes.version.as_ref())?;
    let rendered = render_kubeadm_config(&KubeadmRequest {
        spec: &spec,
        kind: KubeadmKind::Init,
        api: user.api(),
        node: Some(&first.name),
    });
    let unusable = |why: String| unusable_config(&spec, &why);
    let rendered = rendered.map_err(|error| unusable(error.to_string()))?;
    if rendered.api < KubeadmApi::V1beta3 {
        return Err(
            unusable("creating a cluster takes v1beta3, from Kubernetes 1.22".into()).into(),
        );
    }
    let config = InitConfig::new(user, &rendered.text, &spec).map_err(unusable)?;
    let mut notes = config.cluster.skipped.clone();
    if spec.pki.leaf_validity.is_some() && rendered.api < KubeadmApi::V1beta4 {
        let note = "pki.leafValidity holds only for etcd: kubeadm takes it from v1beta4 on.";
        notes.push(note.to_owned());
    }
    Ok((config, rendered.api, notes))
}

/// Without them the apiserver would crash, and kubeadm would say so only after minutes.
fn ensure_named_files(
    spec: &Cluster,
    first: &MemberSpec,
    config: &InitConfig,
) -> Result<(), ObserveError> {
    let generated = config.cluster.shared_keys();
    for file in config.cluster.named_files() {
        let is_kubeconfig = file.path.parent() == Path::new(ADMIN_CONF).parent()
            && file.path.extension().is_some_and(|it| it == "conf");
        let is_made = is_kubeconfig || generated.contains(&file.path);
        if !is_made && !stat::exists(spec.node(first).path(&file.path))? {
            let what = format!(
                "{} has no {}, which a flag names",
                first.name,
                file.path.display()
            );
            let fix = "put it there; etcdha copies it to the other masters";
            return Err(Refusal::new(RefusalId::SharedFileMissing, what, fix).into());
        }
    }
    Ok(())
}

/// Without that directory, the kubelet would never start the controller manager.
fn ensure_flex_volume_dir(
    spec: &Cluster,
    first: &MemberSpec,
    config: &InitConfig,
) -> Result<(), ObserveError> {
    let path = config.cluster.flex_volume_dir();
    if shared_files::can_have(&spec.node(first), &path)? {
        return Ok(());
    }
    let (name, path) = (&first.name, path.display());
    let what = format!("the controller manager needs {path}, which is read-only on {name}");
    let fix = format!(
        "in the file under kubeadm.config, set {FLEX_VOLUME_FLAG} in controllerManager.extraArgs \
         to {WRITABLE_FLEX_VOLUME_DIR}"
    );
    Err(Refusal::new(RefusalId::HostUnexpected, what, fix).into())
}
