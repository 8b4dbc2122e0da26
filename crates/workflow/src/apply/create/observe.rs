//! Decides whether there is a cluster, and collects the facts for creating one. Read-only.

use std::path::Path;

use etcdha_host::{parallel_map, stat};
use etcdha_inventory::nodes::{
    AbsentFacts, BareHosts, ClusterNodes, EtcdHost, KubeProxyFacts, KubeadmFacts, NODE_CA,
    NewCluster, Newcomers, NodeFacts, StartingMaster, is_node,
};
use etcdha_manifest::kubeadm::{InitConfig, KubeadmApi};
use etcdha_model::host::DataDirState;
use etcdha_model::{MemberSpec, Topology};
use etcdha_planner::commands::apply as planner;
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::commands::apply::create::one_of_first_members;
use etcdha_planner::commands::apply::creation::CreationFacts;
use etcdha_planner::commands::apply::first_master::{
    configuration, ensure_flex_volume_dir, ensure_has_files, first_master, needed_files,
};
use etcdha_planner::commands::apply::joint_start::declared_files;
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::{FirstMember, KubeadmInit, Plan};
use serde_json::Value;

use super::{etcd, joint_start};
use crate::answering;
use crate::apply::observe::{etcd_hosts, observe_node};
use crate::apply::{ApplyRequest, absent, check_hosts, shared_files};
use crate::{Cluster, ObserveError};

/// Hosts without a cluster.
pub(crate) struct Bare {
    /// The facts, as if the first master served already but had not joined.
    pub(crate) facts: ClusterNodes,
    pub(crate) config: InitConfig,
    /// Only a stacked etcd has one.
    pub(crate) first_member: Option<FirstMember>,
    /// The masters that start together with the first one.
    pub(crate) others: Vec<StartingMaster>,
    /// The hosts of an external etcd.
    pub(crate) external: Vec<EtcdHost>,
    /// True if an earlier `kubeadm init` has not ended.
    pub(crate) is_resumed: bool,
    pub(crate) notes: Vec<String>,
}

/// True if no master has joined or finished `kubeadm init`, together with all that it has begun with.
/// With a master out of reach, that is not known.
pub(crate) fn is_due(spec: &Cluster, skipped: &[MemberSpec]) -> Result<bool, ObserveError> {
    let mut resumed = Vec::new();
    if let Some(first) = spec
        .control_planes()
        .next()
        .filter(|it| !skipped.contains(it))
    {
        resumed = joint_start::resumed(spec, first)?;
    }
    for master in spec.control_planes().filter(|it| !resumed.contains(it)) {
        let node = spec.node(master);
        if skipped.contains(master)
            || (stat::exists(node.path(ADMIN_CONF))?
                && node.read(Path::new(KubeadmInit::UNFINISHED))?.is_none())
        {
            return Ok(false);
        }
    }
    planner::create::ensure_all_seen(skipped)?;
    Ok(true)
}

pub(crate) fn observe(request: &ApplyRequest) -> Result<Bare, ObserveError> {
    let spec = &request.spec;
    let first = first_master(spec)?;
    let node = spec.node(first);
    let resumed = joint_start::resumed(spec, first)?;
    let is_resumed = !resumed.is_empty();
    let ca = node.read(Path::new(NODE_CA))?.unwrap_or_default();
    let nodes = observe_nodes(spec, spec.members.iter(), &ca, &resumed)?;
    let hosts = observe_hosts(request, &resumed)?;
    planner::create::check(spec, &hosts, &nodes, request.add.allow_two)?;
    let founder = nodes.iter().find(|node| node.member == *first);
    let installed = founder
        .map(|node| check_hosts::versions(request, node))
        .transpose()?;
    let installed = installed.unwrap_or_default();
    let configure = |master| {
        configuration(
            spec.spec.clone(),
            &request.inputs.kubeadm,
            master,
            installed.clone(),
        )
    };
    let (config, api, notes) = configure(first)?;
    let facts = expected_facts(spec, first, nodes, &config, api)?;
    planner::preflight::check_nodes(&facts)?;
    let (mut lacking, declared) = (Vec::new(), declared_files(spec));
    for path in needed_files(&config) {
        if !declared.contains(&path) && !stat::exists(node.path(&path))? {
            lacking.push(path);
        }
    }
    ensure_has_files(&first.name, &lacking)?;
    let flex_volumes = config.cluster.flex_volume_dir();
    ensure_flex_volume_dir(
        &first.name,
        &flex_volumes,
        shared_files::can_have(&node, &flex_volumes)?,
    )?;
    let starting = if is_resumed {
        resumed
    } else {
        joint_start::starting(request, &config, first)?
    };
    let mut others = Vec::new();
    for master in starting.iter().skip(1) {
        others.push(StartingMaster {
            name: master.name.clone(),
            config: configure(master)?.0,
            member: one_of_first_members(spec, master, &starting)?,
        });
    }
    Ok(Bare {
        facts,
        config,
        first_member: one_of_first_members(spec, first, &starting)?,
        others,
        external: hosts.external,
        is_resumed,
        notes,
    })
}

/// Observes those of `members` that are nodes. A master whose `kubeadm init` is `resumed` counts as
/// bare.
pub(crate) fn observe_nodes<'m>(
    spec: &Cluster,
    members: impl Iterator<Item = &'m MemberSpec>,
    ca: &[u8],
    resumed: &[&MemberSpec],
) -> Result<Vec<NodeFacts>, ObserveError> {
    let members = members.filter(|it| is_node(it));
    let nodes = parallel_map(members, |it| {
        observe_node(&spec.node(it), it, &[], Some(ca))
    });
    let mut nodes = nodes.into_iter().collect::<Result<Vec<_>, _>>()?;
    for node in nodes
        .iter_mut()
        .filter(|node| resumed.contains(&&node.member))
    {
        node.kubeconfigs.clear();
        node.manifests = [false; 3];
        node.has_etcd = false;
    }
    Ok(nodes)
}

/// Returns the facts as if `first` served already, but had not joined.
pub(crate) fn expected_facts(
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
        saved_labels: Vec::new(),
        upgrading: Vec::new(),
        published_frontend: None,
        nodes,
        etcd_hosts: etcd_hosts(spec, &answering::reachable(spec))?,
        absent: Vec::new(),
    })
}

/// Looks for what an earlier cluster has left. The data of a master whose `kubeadm init` is repeated
/// does not count.
fn observe_hosts(
    request: &ApplyRequest,
    resumed: &[&MemberSpec],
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
    for master in stacked.filter(|master| !resumed.contains(master)) {
        if spec.node(master).data_dir(spec.data_dir(&master.name))? != DataDirState::Empty {
            hosts.with_data.push(master.name.clone());
        }
    }
    let absent = absent::without_kubernetes(request)?.into_iter();
    hosts.still_joined = absent
        .filter(AbsentFacts::has_joined)
        .map(|node| node.member.name)
        .collect();
    Ok(hosts)
}

impl Bare {
    pub(crate) fn creation_facts(&self, request: &ApplyRequest) -> CreationFacts {
        let mut facts = etcd::creation_facts(request, &self.external);
        facts.apply.nodes = Some(self.facts.clone());
        facts.cluster = Some(NewCluster {
            config: self.config.clone(),
            first_member: self.first_member.clone(),
            is_resumed: self.is_resumed,
            others: self.others.clone(),
        });
        facts
    }
}
