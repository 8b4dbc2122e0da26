//! The phases of `apply`, in the order that ARCHITECTURE.md explains.

use etcdha_clients::etcd::{ClusterView, MemberView};
use etcdha_inventory::matching::{MatchBy, is_listed_as};
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, ClusterNodes, NodeFacts};
use etcdha_model::{MemberSpec, Topology};
use etcdha_planner::commands::apply::clients;
use etcdha_planner::request::{RepointRequest, RestartInApply, ServerSelection};

use super::phase::Work;
use super::{ApplyRequest, Stage, absent};
use crate::Cluster;
use crate::member::add::is_restart_due;
use crate::member::phases::Phase;
use crate::request::{ApiserverRequest, MemberRemoveRequest};

/// Dead members leave before new ones join, and healthy ones after. The hosts of a cluster that
/// `is_new` are prepared already.
pub(super) fn phases(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    view: &ClusterView,
    is_new: bool,
) -> Vec<Work> {
    let before = [
        Stage::Packages,
        Stage::Preflight,
        Stage::Prepare,
        Stage::Declare,
        Stage::DeleteNodes,
        Stage::Configure,
        Stage::BypassProxy,
        Stage::KubeProxy,
        Stage::Frontend,
        Stage::Clients,
        Stage::Join,
    ];
    let mut phases = Vec::from(before.map(Work::Nodes));
    phases.drain(..if is_new { 3 } else { 0 });
    let (dead, healthy) = departures(request, facts, view);
    let (growth, restart) = growth(request, facts, view);
    phases.extend(dead.into_iter().chain(growth));
    let after = [
        Stage::ControlPlane,
        Stage::OwnApiserver,
        Stage::Proxy,
        Stage::Addons,
        Stage::SpreadDns,
    ];
    phases.extend(after.map(Work::Nodes));
    phases.extend(
        restart
            .into_iter()
            .chain([Work::Nodes(Stage::Undrain)])
            .chain(healthy),
    );
    phases
}

/// The phases by which the absent nodes leave, and nothing else.
pub(super) fn leaving(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    view: &ClusterView,
) -> Vec<Work> {
    let (dead, healthy) = departures(request, facts, view);
    let nodes = Work::Nodes(Stage::DeleteNodes);
    [nodes].into_iter().chain(dead).chain(healthy).collect()
}

/// The removals of absent members that are dead, and the phases for all other absent nodes.
fn departures(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    view: &ClusterView,
) -> (Vec<Work>, Vec<Work>) {
    let is_dead = |it: &&AbsentFacts| listed(view, request, it).is_some_and(|it| !it.is_healthy());
    let dead = facts.absent.iter().filter(is_dead);
    let dead = dead.map(|it| removal(view, request, it)).collect();
    let mut phases = Vec::new();
    // One at a time: a master that is cordoned counts as about to fail.
    for absent in &facts.absent {
        let name = &absent.member.name;
        let has_etcd = absent.host == AbsentHost::Joined { has_etcd: true };
        let leaves = (has_etcd || listed(view, request, absent).is_some()) && !is_dead(&absent);
        phases.extend(
            absent
                .has_joined()
                .then(|| Work::Nodes(Stage::Drain(name.clone()))),
        );
        phases.extend(leaves.then(|| removal(view, request, absent)));
        phases.extend(
            absent
                .has_joined()
                .then(|| Work::Nodes(Stage::Reset(name.clone()))),
        );
    }
    (dead, phases)
}

/// The member of an absent node. Its address may be another member's by now, so the name counts.
fn listed<'v>(
    view: &'v ClusterView,
    request: &ApplyRequest,
    absent: &AbsentFacts,
) -> Option<&'v MemberView> {
    MatchBy::PeerUrlAndName.find(&request.spec, &absent.member, &view.members)
}

/// A removal touches no host that its cluster file does not name.
fn removal(view: &ClusterView, request: &ApplyRequest, absent: &AbsentFacts) -> Work {
    Work::Members(Phase::Remove(
        match (absent.host, listed(view, request, absent)) {
            (AbsentHost::Unavailable, Some(member)) => request.remove.for_member(&member.info.id),
            _ => MemberRemoveRequest {
                spec: absent::with_member(&request.spec, &absent.member),
                ..request.remove.for_member(&absent.member.name)
            },
        },
    ))
}

/// The phases after which every declared member votes, and the one that restarts what needs it then:
/// stacked members that could bootstrap a second cluster, or apiservers that lack an external one.
fn growth(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    view: &ClusterView,
) -> (Vec<Work>, Option<Work>) {
    let (spec, mut add, mut phases) = (&request.spec, request.add.clone(), Vec::new());
    add.spec = with_etcd_names(spec, facts);
    for (member, is_set_up) in &facts.etcd_hosts {
        match voter(spec, view, member) {
            Some(it) if it.is_healthy() || *is_set_up => continue,
            // Its host was reinstalled.
            Some(_) => phases.push(Work::Members(Phase::Remove(
                request.remove.for_member(&member.name),
            ))),
            None => {}
        }
        add.names.push(member.name.clone());
    }
    let (receipts, backups) = (&add.receipts, &add.backup_dir);
    let grows = !add.names.is_empty();
    let restarts = !add.existing.no_restart
        && spec.topology == Topology::Stacked
        && facts.masters().count() == spec.control_planes().count()
        && facts.masters().count() > 2
        && (grows || is_restart_due(spec, view, receipts, backups));
    let mut restart = add.clone();
    restart.names = facts
        .masters()
        .map(|master| master.member.name.clone())
        .collect();
    // A master that serves already has a front end only if the endpoint is the virtual address.
    let balances = |it: &&NodeFacts| {
        !it.frontend.is_empty()
            || !it.has_apiserver()
            || spec.apiserver.control_plane_endpoint.is_none()
    };
    let front_ends = facts.nodes.iter().filter(|_| spec.frontend.vip.is_some());
    let front_ends = front_ends.filter(balances);
    let redirect = |node| clients::redirect_kubelet(spec, facts, node);
    restart.existing.in_apply = Some(RestartInApply {
        is_prediction: false,
        front_ends: front_ends.map(|node| node.member.name.clone()).collect(),
        kubelet_redirects: facts.masters().filter_map(redirect).collect(),
    });
    // With a member down, a repoint would be refused, and with it all other phases.
    let repoints = !add.existing.no_restart
        && spec.topology == Topology::External
        && (grows || view.members.iter().all(MemberView::is_healthy));
    add.existing.no_restart = true;
    add.existing.restart_follows = restarts;
    phases.extend(grows.then_some(Work::Members(Phase::Add(add))));
    let last = restarts.then_some(Phase::Add(restart));
    (
        phases,
        last.or_else(|| repoints.then(|| Phase::UseAllMembers(repoint(request))))
            .map(Work::Members),
    )
}

pub(super) fn repoint(request: &ApplyRequest) -> ApiserverRequest {
    request.add.with(RepointRequest::new(ServerSelection::All))
}

/// The cluster, with the names that kubeadm requires of each stacked member's certificates: the
/// list in its configuration, and the name of the member's Node.
pub(super) fn with_etcd_names(spec: &Cluster, facts: &ClusterNodes) -> Cluster {
    let mut spec = spec.clone();
    let names = facts.kubeadm.config.etcd_names();
    spec.pki.extra_names.extend(names.map(str::to_owned));
    for member in &mut spec.members {
        let master = facts.masters().find(|it| it.member.name == member.name);
        let name = master.map(NodeFacts::node_name);
        let name = name.filter(|name| *name != member.name.as_str());
        member.extra_names.extend(name.map(str::to_owned));
    }
    spec
}

fn voter<'v>(spec: &Cluster, view: &'v ClusterView, node: &MemberSpec) -> Option<&'v MemberView> {
    view.voters().find(|it| is_listed_as(spec, node, it))
}
