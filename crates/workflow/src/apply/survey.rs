//! What the agents read ahead for a plan of `apply`: see [`Survey`].

use std::path::Path;
use std::sync::Arc;

use etcdha_host::Observation;
use etcdha_inventory::Part;
use etcdha_inventory::node_setup::BackupJobs;
use etcdha_inventory::nodes::is_node;
use etcdha_model::MemberSpec;
use etcdha_planner::commands::apply::order;
use etcdha_planner::commands::frontend::install::InstallRequest;
use etcdha_planner::frontend_files::FrontendKind;
use etcdha_steps::KubeadmInit;

use super::observe::{etcd_hosts, observe_node};
use crate::Cluster;
use crate::frontend::{install, proxy};
use crate::hosts::survey::{Reader, Survey};
use crate::snapshot::schedule::add_leftovers;

pub(super) fn observation(spec: &Cluster) -> Arc<Observation> {
    for_plan().begin_on_all_hosts(spec)
}

pub(super) fn for_plan() -> Survey {
    let more = [Part::Apiservers, Part::Runs, Part::Schedules];
    Survey::of(&[&order::NEEDS[..], &more].concat()).with(Reader::Apply)
}

/// Makes the reads that a plan needs on a host, besides those of the collector.
pub(crate) fn read_ahead(spec: &Cluster, member: &MemberSpec) {
    let node = spec.node(member);
    if !member.is_worker() {
        let _ = etcd_hosts(spec, &[member]);
        let _ = node.read(Path::new(KubeadmInit::UNFINISHED));
        let _ = add_leftovers(&mut BackupJobs::default(), spec, &[]);
    }
    if !is_node(member) {
        return;
    }
    let _ = observe_node(&node, member, &[], None);
    let _ = proxy::observe(spec, member);
    if spec.frontend.vip.is_some() {
        let request = InstallRequest {
            nodes: vec![node.name],
            kind: Some(FrontendKind::Unit),
            ..InstallRequest::new(spec)
        };
        let mut alone = spec.clone();
        alone.members.retain(|it| it == member);
        let _ = install::observe(&alone, &request);
    }
}
