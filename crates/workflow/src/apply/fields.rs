//! Collects the facts with which the planner compares the fields that `apply` can't change.

use std::path::Path;

use etcdha_host::parallel_map;
use etcdha_inventory::node_setup::MasterSettings;
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::{MemberSpec, Role};
use etcdha_planner::commands::apply::{ApplyFacts, fields};
use etcdha_steps::KubeadmJoin;
use jiff::Timestamp;

use super::ApplyRequest;
use crate::answering;
use crate::hosts::etcd_setup::read_setup;
use crate::{Cluster, ObserveError, Refusal};

/// Refuses the fields that differ, or returns them as postponed. A cluster that has just been made
/// or restored, a run that is being finished, and a repair, which applies no field, are not held up.
pub(super) fn check(
    request: &ApplyRequest,
    observed: &ApplyFacts,
    is_new: bool,
) -> Result<Vec<String>, Refusal> {
    if is_new || request.is_restoring || request.is_continued || request.repaired.is_some() {
        return Ok(Vec::new());
    }
    let masters = read_masters(&request.spec);
    let no_restart = request.add.request.existing.no_restart;
    fields::check(
        &observed.inventory,
        observed.nodes.as_ref(),
        &masters,
        &request.inputs.kubeadm,
        no_restart,
    )
}

/// With a wrong port or directory in the file, the cluster is not found at all. This returns the
/// refusal that names such a field, or else the error as it is.
pub(super) fn explain(spec: &Cluster, error: ObserveError) -> ObserveError {
    if matches!(&error, ObserveError::Refused(refusal) if !fields::may_hide_a_field(refusal)) {
        return error;
    }
    why_not_found(spec).map_or(error, ObserveError::from)
}

/// Compares the file with the hosts' files alone, so no server has to answer.
pub(super) fn why_not_found(spec: &Cluster) -> Option<Refusal> {
    let mut inventory = Inventory::new(Some(spec.spec.clone()), Timestamp::now());
    let setups = parallel_map(reachable_with(spec, Role::Etcd), |member| {
        let setup = read_setup(spec, member, &spec.node(member)).ok()??;
        Some((&member.name, setup))
    });
    for (name, setup) in setups.into_iter().flatten() {
        if let Some(host) = inventory.host_mut(name) {
            host.setup = Fact::Known(setup);
        }
    }
    fields::why_not_found(&inventory, &read_masters(spec))
}

fn reachable_with(spec: &Cluster, role: Role) -> Vec<&MemberSpec> {
    let mut members = answering::reachable(spec);
    members.retain(|member| member.roles.contains(&role));
    members
}

/// A manifest that can't be read says nothing.
fn read_masters(spec: &Cluster) -> Vec<MasterSettings> {
    // A file without masters may name them as members of a plain etcd.
    let role = match spec.control_planes().next() {
        Some(_) => Role::ControlPlane,
        None => Role::Etcd,
    };
    parallel_map(reachable_with(spec, role), |member| {
        let node = spec.node(member);
        let read = |path| {
            node.read(Path::new(path))
                .ok()
                .flatten()
                .unwrap_or_default()
        };
        let [apiserver, manager, _] = KubeadmJoin::MANIFESTS;
        MasterSettings::of(member.name.clone(), &read(apiserver), &read(manager))
    })
}
