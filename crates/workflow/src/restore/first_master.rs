//! Renders what kubeadm needs to make a host like the master in a backup.

use std::path::Path;

use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_host::stat;
use etcdha_inventory::Inventory;
use etcdha_inventory::host_files::certificates_dir;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::rebuilding::FirstMaster;
use etcdha_manifest::kubeadm::{InitConfig, KubeadmApi, UserConfig};
use etcdha_model::{KubernetesVersion, MemberSpec};
use etcdha_planner::commands::apply::first_master::configuration;
use etcdha_planner::commands::apply::inputs::unusable_config;
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::commands::apply::preflight::{check_nodes, ensure_nodes_trust_backup};
use etcdha_planner::commands::apply::stage::Stage;
use etcdha_planner::commands::restore::old_master::described_by;
use etcdha_planner::commands::restore::rebuild::{RebuildRequest, ensure_endpoint_resolves};
use etcdha_steps::{InitFiles, KubeadmInit, KubeadmJoin, Plan, Transient};

use crate::answering;
use crate::apply::create::observe::{Bare, expected_facts, observe_nodes};
use crate::apply::{ApplyRequest, check_hosts, endpoint, newcomers, phase};
use crate::{Cluster, ObserveError};

/// Observes the nodes, and prepares kubeadm's configuration for the first master, if that is bare.
pub(super) fn observe(
    apply: &ApplyRequest,
    request: &RebuildRequest,
    inventory: &Inventory,
    external: &[EtcdHost],
) -> Result<Option<Bare>, ObserveError> {
    let Some((first, old)) = request.bare_master().zip(request.old_master.as_ref()) else {
        return Ok(None);
    };
    let spec = &apply.spec;
    let is_resumed = stat::exists(spec.node(first).path(KubeadmInit::UNFINISHED))?;
    let ca = certificates_dir(&old.pods).join("ca.crt");
    let ca = request.backup.read(Origin::Master, ca).unwrap_or_default();
    let reachable = answering::reachable(spec).into_iter();
    let nodes = observe_nodes(spec, reachable, ca, is_resumed.then_some(first).as_slice())?;
    let own = nodes.iter().find(|node| node.member == *first);
    let installed = own.map(|it| check_hosts::versions(apply, it)).transpose()?;
    let adapted = request.adapted(old, first, inventory)?;
    let (mut config, api) = configure(spec, first, &adapted, installed.unwrap_or_default())?;
    if request.has_new_ca() {
        config.publish_ca();
    }
    let facts = expected_facts(spec, first, nodes, &config, api)?;
    ensure_nodes_trust_backup(&facts)?;
    check_nodes(&facts)?;
    let ways = endpoint::resolve_on_masters(spec)?;
    ways.iter().try_for_each(ensure_endpoint_resolves)?;
    // kubeadm's pods are rendered later, because the host may not have kubeadm yet.
    old.patches(spec, first, &old.pods)?;
    Ok(Some(Bare {
        facts,
        config,
        first_member: old.first_member(spec, first)?,
        others: Vec::new(),
        external: external.to_vec(),
        is_resumed,
        notes: Vec::new(),
    }))
}

/// Returns kubeadm's configuration for a master that is to be like `old`. `installed` are the releases
/// of its kubeadm and its kubelet.
pub(super) fn configure(
    spec: &Cluster,
    master: &MemberSpec,
    old: &OldMaster,
    installed: [Option<KubernetesVersion>; 2],
) -> Result<(InitConfig, KubeadmApi), ObserveError> {
    let node = spec.node(master);
    let described = described_by(spec.spec.clone(), old);
    let (mut config, api, _) = configuration(described, &UserConfig::default(), master, installed)?;
    let mut settings = old.settings(spec, master);
    if let Some(socket) = &settings.cri_socket
        && !stat::exists(node.path(Path::new(socket.trim_start_matches("unix://"))))?
    {
        settings.cri_socket = None;
    }
    let adapted = config.adapt_to_restore(&settings);
    adapted.map_err(|why| unusable_config(spec, &why))?;
    Ok((config, api))
}

/// Plans the front ends that have to be there before the first control plane.
pub(super) fn front_ends(apply: &ApplyRequest, bare: &Bare) -> Result<Plan, ObserveError> {
    let mut facts = bare.facts.clone();
    // A worker that has a front end finds the new master through it at once. The others get theirs
    // later, when kube-proxy has been prepared for it.
    facts
        .nodes
        .retain(|node| !node.has_joined() || !node.frontend.is_empty());
    phase::plan_for_nodes(&Stage::Frontend, apply, &facts)
}

/// Lets kubeadm on the first master render its pods, and returns the patches that make them `old`'s.
pub(super) fn patches(
    apply: &ApplyRequest,
    bare: &Bare,
    old: &OldMaster,
) -> Result<Vec<(String, String)>, ObserveError> {
    let facts = &bare.facts;
    let Some(first) = facts
        .nodes
        .iter()
        .find(|node| node.member.name == facts.source)
    else {
        return Ok(Vec::new());
    };
    let rendered = newcomers::render(apply, facts, first, &apply.spec.node(&first.member))?;
    Ok(old.patches(&apply.spec, &first.member, &rendered)?)
}

/// Returns what `kubeadm init` is given.
pub(super) fn init_files(bare: &Bare, patches: Vec<(String, String)>) -> FirstMaster {
    let mut config = bare.config.clone();
    if !patches.is_empty() {
        config.use_patches(KubeadmJoin::PATCHES);
    }
    FirstMaster {
        certificates_dir: bare.facts.kubeadm.config.certificates_dir().to_owned(),
        files: Transient::new(InitFiles {
            joint: None,
            config: config.text(),
            etcd: bare.first_member.clone(),
            patches,
        }),
    }
}
