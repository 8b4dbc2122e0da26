//! Checks that `apply` can work on the hosts. `check_hosts.rs` checks those that join.

use etcdha_host::parallel_map;
use etcdha_model::{MemberSpec, RefusalId, Topology};
use etcdha_planner::commands::apply::preflight::topology_differs;

use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// The members whose hosts can be logged in to. The others are left alone: a large cluster always
/// has one that is down, and a worker must be able to join while a master is.
pub(super) fn reachable(spec: &Cluster) -> Vec<&MemberSpec> {
    let is_up = |member| spec.host(member).login_error().is_none().then_some(member);
    parallel_map(&spec.members, is_up)
        .into_iter()
        .flatten()
        .collect()
}

/// Checks that every reachable host is the right one and can run programs. Returns the others.
pub(super) fn check_access(spec: &Cluster) -> Result<Vec<MemberSpec>, Refusal> {
    let reachable = reachable(spec);
    identity::ensure(spec, reachable.iter().copied())?;
    let fits = |member: &MemberSpec| match spec.topology {
        Topology::Stacked => member.roles == Topology::Stacked.default_roles(),
        Topology::External => true,
    };
    if spec.leaving_members().next().is_some() || !spec.all_but_workers().all(fits) {
        return Err(topology_differs("a member's entry"));
    }
    ensure_can_run(spec, &spec.members)?;
    let skipped = spec.members.iter().filter(|it| !reachable.contains(it));
    Ok(skipped.cloned().collect())
}

/// Refuses a host of which only the root directory is mounted: kubeadm can't be run there.
pub(super) fn ensure_can_run(spec: &Cluster, members: &[MemberSpec]) -> Result<(), Refusal> {
    let Some(member) = members.iter().find(|it| !spec.host(it).can_run()) else {
        return Ok(());
    };
    let what = format!("{}: only its files are available here", member.name);
    let fix = "set ssh: for it in the cluster file";
    Err(Refusal::new(RefusalId::HostFilesOnly, what, fix))
}
