//! Checks that `apply` can work on the hosts. `check_hosts.rs` checks those that join.

use etcdha_model::MemberSpec;
use etcdha_planner::commands::apply::preflight as planner;

use crate::answering;
use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// Checks that every reachable host is the right one and can run programs. Returns the others.
pub(crate) fn check_access(spec: &Cluster) -> Result<Vec<MemberSpec>, Refusal> {
    let reachable = answering::reachable(spec);
    identity::ensure(spec, reachable.iter().copied())?;
    planner::ensure_roles_fit(spec)?;
    ensure_can_run(spec, &spec.members)?;
    let skipped = spec.members.iter().filter(|it| !reachable.contains(it));
    Ok(skipped.cloned().collect())
}

/// Checks that programs can be run on these hosts.
pub(super) fn ensure_can_run(spec: &Cluster, members: &[MemberSpec]) -> Result<(), Refusal> {
    let mounted = members.iter().filter(|it| !spec.host(it).can_run());
    planner::ensure_none_is_mounted(&Vec::from_iter(mounted))
}
