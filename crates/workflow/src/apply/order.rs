//! The phases of `apply`, in the order that ARCHITECTURE.md explains.

use std::sync::Arc;

use etcdha_clients::etcd::{ClusterView, MemberView};
use etcdha_model::MemberSpec;

use super::facts::{AbsentFacts, AbsentHost, Facts};
use super::{ApplyRequest, Stage, absent};
use crate::Cluster;
use crate::cluster::declared_members::is_listed_as;
use crate::member::add::{MemberAddRequest, is_restart_due};
use crate::member::phases::Phase;
use crate::member::remove::MemberRemoveRequest;

/// Dead members leave before new ones join, and healthy ones after.
pub(super) fn phases(request: &Arc<ApplyRequest>, facts: &Facts, view: &ClusterView) -> Vec<Phase> {
    let stage = |stage| Phase::Apply(Arc::clone(request), stage);
    let before = [
        Stage::Declare,
        Stage::DeleteNodes,
        Stage::Prepare,
        Stage::Configure,
        Stage::Frontend,
        Stage::Clients,
        Stage::Join,
    ];
    let mut phases = Vec::from(before.map(stage));
    let is_dead = |it: &&AbsentFacts| listed(view, request, it).is_some_and(|it| !it.is_healthy());
    let dead = facts.absent.iter().filter(is_dead);
    phases.extend(dead.map(|it| removal(view, request, it)));
    let (growth, restart) = growth(request, facts, view);
    phases.extend(growth);
    phases.extend([Stage::ControlPlane, Stage::OwnApiserver].map(stage));
    phases.extend(restart);
    // One at a time: a master that is cordoned counts as about to fail.
    for absent in &facts.absent {
        let name = &absent.member.name;
        let has_etcd = absent.host == AbsentHost::Joined { has_etcd: true };
        let leaves = (has_etcd || listed(view, request, absent).is_some()) && !is_dead(&absent);
        phases.extend(
            absent
                .has_joined()
                .then(|| stage(Stage::Drain(name.clone()))),
        );
        phases.extend(leaves.then(|| removal(view, request, absent)));
        phases.extend(
            absent
                .has_joined()
                .then(|| stage(Stage::Reset(name.clone()))),
        );
    }
    phases
}

/// The member of an absent node. Its address may be another member's by now, so the name counts.
fn listed<'v>(
    view: &'v ClusterView,
    request: &ApplyRequest,
    absent: &AbsentFacts,
) -> Option<&'v MemberView> {
    let (member, url) = (&absent.member, request.spec.peer_url(&absent.member));
    view.members.iter().find(|it| {
        let is_named = it.info.name == member.etcd_name() || !it.info.has_started();
        is_named && it.info.peer_urls.contains(&url)
    })
}

/// A removal touches no host that its cluster file does not name.
fn removal(view: &ClusterView, request: &ApplyRequest, absent: &AbsentFacts) -> Phase {
    Phase::Remove(match (absent.host, listed(view, request, absent)) {
        (AbsentHost::Unavailable, Some(member)) => request.remove.for_member(&member.info.id),
        _ => MemberRemoveRequest {
            spec: absent::with_member(&request.spec, &absent.member),
            ..request.remove.for_member(&absent.member.name)
        },
    })
}

/// The phases after which every master's member votes, and the one that restarts those that could
/// bootstrap a second cluster.
fn growth(
    request: &ApplyRequest,
    facts: &Facts,
    view: &ClusterView,
) -> (Vec<Phase>, Option<Phase>) {
    let (spec, mut add, mut phases) = (&request.spec, request.add.clone(), Vec::new());
    for node in facts.masters() {
        match voter(spec, view, &node.member) {
            Some(it) if it.is_healthy() || node.has_etcd || node.has_apiserver() => continue,
            // Its host was reinstalled.
            Some(_) => phases.push(Phase::Remove(request.remove.for_member(&node.member.name))),
            None => {}
        }
        add.names.push(node.member.name.clone());
    }
    let (receipts, backups) = (&add.existing.receipts, &add.backup_dir);
    let grows = !add.names.is_empty();
    let restarts = !add.existing.no_restart
        && facts.masters().count() == spec.control_planes().count()
        && facts.masters().count() > 2
        && (grows || is_restart_due(spec, view, receipts, backups));
    let restart = MemberAddRequest {
        names: facts.masters().map(|it| it.member.name.clone()).collect(),
        ..add.clone()
    };
    (add.existing.no_restart, add.existing.restart_follows) = (true, restarts);
    phases.extend(grows.then_some(Phase::Add(add)));
    (phases, restarts.then_some(Phase::Add(restart)))
}

fn voter<'v>(spec: &Cluster, view: &'v ClusterView, node: &MemberSpec) -> Option<&'v MemberView> {
    view.voters().find(|it| is_listed_as(spec, node, it))
}
