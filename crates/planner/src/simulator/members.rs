//! The effect of steps on what etcd's members answer.

use std::time::Duration;

use etcdha_inventory::{Fact, Inventory};
use etcdha_model::etcd::{ClusterView, EntryFlaw, Evidence, MemberInfo, MemberStatus, MemberView};
use etcdha_model::{ClusterId, ClusterSpec, EtcdVersion, MemberId, NodeName, Revision};
use etcdha_steps::{JoinTarget, MoveLeader, RemoveMember, RetireMember};

use super::STARTING;

/// What a member does when its process starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Start {
    #[default]
    Serves,
    /// It has lost its data.
    Fails,
    /// It has `--force-new-cluster`.
    ExpelsOthers,
}

pub(super) fn add_learner(inventory: &mut Inventory, member: &JoinTarget) {
    if let Some(view) = inventory.etcd.known_mut() {
        learner(view, member);
    }
}

pub(super) fn join(inventory: &mut Inventory, member: &JoinTarget, is_learner: bool) {
    if let Some(view) = inventory.etcd.known_mut() {
        start_learner(view, inventory.declared.as_ref(), member, is_learner);
    }
}

pub(super) fn remove(inventory: &mut Inventory, remove: &RemoveMember) {
    if let Some(runs) = inventory.runs.known_mut() {
        runs.removals
            .uncleaned
            .extend(remove.name.parse::<NodeName>());
    }
    let Some(view) = inventory.etcd.known_mut() else {
        return;
    };
    view.members.retain(|member| member.info.id != remove.id);
    view.alarms.retain(|alarm| alarm.member != remove.id);
    for stored in inventory
        .hosts
        .iter_mut()
        .filter_map(|host| host.database.known_mut())
    {
        stored.members.retain(|member| member.id != remove.id.0);
        if let Some(raft) = &mut stored.raft {
            raft.voters.retain(|id| *id != remove.id.0);
            raft.learners.retain(|id| *id != remove.id.0);
        }
    }
    for list in view
        .members
        .iter_mut()
        .filter_map(|member| member.evidence.own_list.as_mut())
    {
        list.retain(|entry| entry.id != remove.id);
    }
}

pub(super) fn retire(inventory: &mut Inventory, retire: &RetireMember) {
    if let Some(view) = inventory.etcd.known_mut() {
        for other in &mut view.others {
            other
                .endpoints
                .retain(|url| url.0.host != retire.peer_url.0.host);
        }
        view.others.retain(|other| !other.endpoints.is_empty());
    }
}

pub(super) fn compact(inventory: &mut Inventory, revision: i64) {
    if let Some(history) = inventory.etcd_details.history.known_mut() {
        history.compacted_to = Some(Revision(revision));
    }
}

pub(super) fn defragment(inventory: &mut Inventory, id: MemberId) {
    let all = inventory.etcd.known_mut().into_iter().flat_map(statuses);
    for status in all.filter(|status| status.member_id == id) {
        status.db_size = status.db_in_use;
    }
}

pub(super) fn disarm(inventory: &mut Inventory, kinds: &[String]) {
    if let Some(view) = inventory.etcd.known_mut() {
        view.alarms.retain(|alarm| !kinds.contains(&alarm.kind));
        for status in statuses(view) {
            status
                .errors
                .retain(|error| !kinds.iter().any(|kind| error.contains(kind)));
        }
    }
}

pub(super) fn enable_downgrade(inventory: &mut Inventory, release: &EtcdVersion) {
    let (major, minor) = release.minor();
    for status in inventory.etcd.known_mut().into_iter().flat_map(statuses) {
        status.downgrade = Some(format!("{major}.{minor}.0"));
    }
    set_cluster_version(inventory, (major, minor));
}

/// Takes a member out of service, and returns it as it was.
pub(super) fn stop(inventory: &mut Inventory, id: MemberId) -> Option<MemberView> {
    let view = inventory.etcd.known_mut()?;
    let member = view
        .members
        .iter_mut()
        .find(|member| member.info.id == id)?;
    let before = member.clone();
    member.status = Err(STARTING.to_owned());
    member.read = Err(STARTING.to_owned());
    elect(view);
    Some(before)
}

/// Brings back a member that [`stop`] has taken out.
pub(super) fn start(
    inventory: &mut Inventory,
    before: &MemberView,
    start: Start,
    release: Option<&EtcdVersion>,
) {
    let id = before.info.id;
    let Some(view) = inventory.etcd.known_mut().filter(|_| start != Start::Fails) else {
        return;
    };
    let peer = statuses(view).next().cloned();
    let known = before.status.clone().ok().or(peer.clone());
    let mut status = known.unwrap_or_else(|| first_status(view.cluster_id, id));
    status.member_id = id;
    status.leader = peer.and_then(|peer| peer.leader);
    if let Some(release) = release {
        status.version = release.to_string();
    }
    if start == Start::ExpelsOthers {
        view.members.retain(|member| member.info.id == id);
    }
    for member in view
        .members
        .iter_mut()
        .filter(|member| member.info.id == id)
    {
        member.status = Ok(status.clone());
        member.read = Ok(Duration::ZERO);
        if member
            .release()
            .is_some_and(|release| !release.at_least(3, 6, 0))
        {
            member.evidence.own_list = None;
        }
    }
    elect(view);
    agree_on_version(inventory);
}

/// Returns the status of a member that starts while no other one answers.
fn first_status(cluster_id: ClusterId, member_id: MemberId) -> MemberStatus {
    MemberStatus {
        cluster_id,
        member_id,
        version: String::new(),
        db_size: 0,
        db_in_use: 0,
        leader: None,
        is_learner: false,
        raft_index: 0,
        applied_index: 0,
        raft_term: 0,
        revision: Revision(0),
        errors: Vec::new(),
        downgrade: None,
    }
}

fn statuses(view: &mut ClusterView) -> impl Iterator<Item = &mut MemberStatus> {
    view.members
        .iter_mut()
        .flat_map(|member| &mut member.status)
}

/// Keeps the leader if it still answers. Otherwise the first voter that does takes over.
fn elect(view: &mut ClusterView) {
    let answering = view.voters().filter(|voter| voter.status.is_ok());
    let answering: Vec<_> = answering.map(|voter| voter.info.id).collect();
    view.has_quorum = view.quorum().holds_with(answering.len());
    let present = view.leader().map(|leader| leader.info.id);
    let next = present
        .filter(|id| answering.contains(id))
        .or(answering.first().copied());
    set_leader(view, next.filter(|_| view.has_quorum));
}

fn set_leader(view: &mut ClusterView, leader: Option<MemberId>) {
    for status in statuses(view) {
        status.leader = leader;
    }
}

/// A member that has only just joined is named, because its id was not known to the planner.
pub(super) fn move_leader(view: &mut ClusterView, transfer: &MoveLeader) {
    let next = view.voters().find(|voter| match transfer.to {
        Some(id) => voter.info.id == id,
        None => voter.info.name == transfer.name,
    });
    if let Some(id) = next.map(|voter| voter.info.id) {
        set_leader(view, Some(id));
    }
}

/// etcd raises the cluster's version to that of its oldest member when it knows all of them. A
/// downgrade ends when no member is newer than its target.
fn agree_on_version(inventory: &mut Inventory) {
    let Some(view) = inventory.etcd.known_mut() else {
        return;
    };
    let releases = view
        .members
        .iter()
        .map(|member| Some(member.release()?.minor()));
    let Some(releases) = releases.collect::<Option<Vec<_>>>() else {
        return;
    };
    let Some(oldest) = releases.iter().min().copied() else {
        return;
    };
    let target = statuses(view).find_map(|status| status.downgrade.clone());
    let target = target.and_then(|text| text.parse::<EtcdVersion>().ok());
    match target {
        Some(target) if releases.iter().any(|release| *release > target.minor()) => {}
        _ => {
            statuses(view).for_each(|status| status.downgrade = None);
            set_cluster_version(inventory, oldest);
        }
    }
}

fn set_cluster_version(inventory: &mut Inventory, version: (u64, u64)) {
    for stored in inventory
        .hosts
        .iter_mut()
        .filter_map(|host| host.database.known_mut())
    {
        stored.oldest_release = Some(version);
    }
    let versions = &mut inventory.etcd_details.cluster_versions;
    // If the versions were not collected, they stay unknown.
    if let Some(view) = inventory.etcd.known().filter(|_| !versions.is_empty()) {
        let ids = view.members.iter().map(|member| member.info.id);
        *versions = ids.map(|id| (id, Fact::Known(version))).collect();
    }
}

/// Returns the position of the member with this peer URL, and adds it as a learner if it is missing.
fn learner(view: &mut ClusterView, target: &JoinTarget) -> usize {
    let has_url = |member: &MemberView| member.info.peer_urls.contains(&target.peer_url);
    if let Some(position) = view.members.iter().position(has_url) {
        return position;
    }
    // etcd assigns the real id when the member is added.
    let mut ids = (0x100..).map(MemberId);
    let id = ids
        .find(|id| view.member(*id).is_none())
        .unwrap_or(MemberId(0));
    view.members.push(MemberView {
        info: MemberInfo {
            id,
            name: String::new(),
            peer_urls: vec![target.peer_url.clone()],
            client_urls: Vec::new(),
            is_learner: true,
        },
        status: Err(STARTING.to_owned()),
        read: Err(STARTING.to_owned()),
        seen_at: None,
        evidence: Evidence::default(),
    });
    view.members.len() - 1
}

/// Lets a learner answer like a healthy voter, and promotes it unless it `stays_learner`.
fn start_learner(
    view: &mut ClusterView,
    spec: Option<&ClusterSpec>,
    target: &JoinTarget,
    stays_learner: bool,
) {
    let Some(model) = view.voters().find(|voter| voter.is_healthy()).cloned() else {
        return;
    };
    let position = learner(view, target);
    let member = &mut view.members[position];
    if !member.info.has_started() {
        let declared = spec.and_then(|spec| spec.member(&target.name));
        let name = declared.map_or(target.name.as_str(), |node| node.etcd_name());
        name.clone_into(&mut member.info.name);
        member.info.client_urls = vec![target.client_url.clone()];
    }
    if member.status.is_err() {
        member.status = model.status;
    }
    member.info.is_learner &= stays_learner;
    member
        .evidence
        .flaw
        .take_if(|flaw| *flaw == EntryFlaw::HasVote && !stays_learner);
    member.read = model.read;
    if let Ok(status) = &mut member.status {
        status.member_id = member.info.id;
        status.is_learner = member.info.is_learner;
    }
}
