//! Finds out whether the masters of a new cluster can start together. Read-only.

use std::path::Path;

use etcdha_host::{parallel_map, stat};
use etcdha_manifest::kubeadm::InitConfig;
use etcdha_model::{MemberSpec, file_text};
use etcdha_planner::commands::apply::first_master::needed_files;
use etcdha_planner::commands::apply::joint_start::{declared_files, marked_masters, obstacle};
use etcdha_steps::KubeadmInit;

use crate::apply::{ApplyRequest, shared_files};
use crate::{Cluster, ObserveError};

/// Returns the masters with which an interrupted run has begun, the first one first.
pub(super) fn resumed<'a>(
    spec: &'a Cluster,
    first: &'a MemberSpec,
) -> Result<Vec<&'a MemberSpec>, ObserveError> {
    match spec.node(first).read(Path::new(KubeadmInit::UNFINISHED))? {
        Some(marker) => Ok(marked_masters(spec, first, &file_text(&marker))?),
        None => Ok(Vec::new()),
    }
}

/// Returns the masters that start at once, the first one first.
pub(super) fn starting<'a>(
    request: &'a ApplyRequest,
    config: &InitConfig,
    first: &'a MemberSpec,
) -> Result<Vec<&'a MemberSpec>, ObserveError> {
    let spec = &request.spec;
    let mut why = obstacle(spec, &request.inputs.kubeadm, config, first);
    let on_hosts = parallel_map(spec.control_planes(), |it| {
        obstacle_on(spec, it, it == first, config)
    });
    for found in on_hosts {
        why = why.or(found?);
    }
    tracing::info!(
        obstacle = why,
        "the masters start together, unless there is an obstacle"
    );
    Ok(match why {
        Some(_) => vec![first],
        None => spec.control_planes().collect(),
    })
}

/// Only a join compares the files that a host has already with those of the first master, and copies
/// those that are not the cluster file's.
fn obstacle_on(
    spec: &Cluster,
    master: &MemberSpec,
    is_first: bool,
    config: &InitConfig,
) -> Result<Option<&'static str>, ObserveError> {
    let (node, declared) = (spec.node(master), declared_files(spec));
    let has = |path: &Path| stat::exists(node.path(path));
    let keys = config.cluster.shared_keys();
    let is_etcds = |path: &Path| path.parent() != Some(config.cluster.certificates_dir());
    if is_first {
        for key in keys
            .iter()
            .filter(|it| it.to_string_lossy().ends_with("ca.crt"))
        {
            if has(key)? && !has(&key.with_extension("key"))? {
                return Ok(Some("a CA has no key"));
            }
        }
        let mut named = [needed_files(config), config.extra_volumes()].concat();
        named.retain(|it| !declared.contains(it));
        for path in named {
            if has(&path)? {
                return Ok(Some("the control plane uses files of the first master"));
            }
        }
        return Ok(None);
    }
    for path in keys.iter().filter(|it| !is_etcds(it)).chain(&declared) {
        if has(path)? {
            return Ok(Some("another master has one of the shared files already"));
        }
    }
    let can_have_volumes = shared_files::can_have(&node, &config.cluster.flex_volume_dir())?;
    Ok((!can_have_volumes).then_some("a master has a read-only directory for volume plugins"))
}
