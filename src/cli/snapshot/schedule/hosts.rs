//! Which hosts get a schedule.

use std::path::PathBuf;

use etcdha_model::{MemberSpec, NodeName};
use etcdha_workflow::Cluster;
use etcdha_workflow::config::file::ClusterFile;
use etcdha_workflow::hosts::identity;

use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::session::Session;

/// The cluster, and those of its hosts that get the schedule.
pub(super) struct Members {
    pub(super) spec: Cluster,
    /// The path of the cluster file.
    pub(super) file: PathBuf,
    pub(super) chosen: Vec<MemberSpec>,
}

/// Chooses the named nodes; else all members if some have `ssh:`; else the member that is this
/// machine. A declared schedule goes to the masters instead, if there are any. `None` means this
/// machine, as a host outside the cluster.
///
/// # Errors
/// An unknown name, or a host that is unreachable or is not the declared one.
pub(super) fn choose(
    file: Option<ClusterFile>,
    nodes: &[NodeName],
    is_declared: bool,
    session: &Session,
) -> Result<Option<Members>, CliError> {
    let Some(file) = file else {
        return nodes
            .is_empty()
            .then_some(None)
            .ok_or_else(cluster_source::no_file);
    };
    let declared = file.checked.spec;
    let by_ssh = declared.etcd_members().any(|it| it.ssh.is_some())
        || (is_declared && declared.backup_hosts().iter().any(|it| it.is_elsewhere()));
    let spec = cluster_source::connect(declared, session);
    cluster_source::ensure_known_nodes(nodes, &spec)?;
    let usual = if is_declared {
        spec.backup_hosts()
    } else {
        spec.etcd_members().collect()
    };
    let chosen: Vec<_> = if !nodes.is_empty() {
        let members = spec.members.iter();
        members.filter(|it| nodes.contains(&it.name)).collect()
    } else if by_ssh {
        usual.clone()
    } else {
        let is_here =
            |it: &&MemberSpec| !it.is_elsewhere() && identity::ensure(&spec, [*it]).is_ok();
        usual.iter().copied().find(is_here).into_iter().collect()
    };
    if is_declared && (chosen.is_empty() || chosen.iter().any(|it| !usual.contains(it))) {
        let names: Vec<_> = usual.iter().map(|it| it.name.as_str()).collect();
        let what = format!("the schedule of backup: runs only on {}", names.join(", "));
        return Err(CliError::usage(what)
            .fix("run this on one of them, or set ssh: for them; --node may name only those"));
    }
    identity::ensure_running(&spec, chosen.iter().copied()).map_err(|refusal| {
        CliError::refusal(refusal).fix("or install it on the other hosts only: --node NODE")
    })?;
    let (chosen, file) = (Vec::from_iter(chosen.into_iter().cloned()), file.path);
    Ok((!chosen.is_empty()).then_some(Members { spec, file, chosen }))
}
