//! The hosts of a cluster after a loss, and the questions that the choice of a repair asks about them.

use etcdha_formats::snapshot::StoredCluster;
use etcdha_inventory::Inventory;
use etcdha_inventory::remains::{
    Installation, MasterRemains, MemberRemains, RebuildMarker, Remains,
};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, Topology};

use super::data;
use crate::guards::known::{not_collected, require_present};

/// The hosts of the members and the masters. Those that the operator has given up are not in the
/// inventory.
pub(crate) struct Hosts<'a> {
    pub(crate) spec: &'a ClusterSpec,
    /// What the members answer, if any of them does.
    pub(crate) view: Option<&'a ClusterView>,
    reached: Vec<(&'a MemberSpec, &'a Remains)>,
    pub(crate) unreachable: Vec<&'a MemberSpec>,
}

/// The host of a member that was reached.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) spec: &'a MemberSpec,
    pub(crate) left: &'a MemberRemains,
    pub(crate) master: Option<&'a MasterRemains>,
    /// True if the operator starts it, perhaps without any unit.
    is_started_by_hand: bool,
}

impl<'a> Hosts<'a> {
    pub(crate) fn of(inventory: &'a Inventory) -> Result<Self, Refusal> {
        let spec = inventory.declared.as_ref();
        let spec = spec.ok_or_else(|| not_collected("the cluster file"))?;
        let mut hosts = Self {
            spec,
            view: inventory.etcd.known(),
            reached: Vec::new(),
            unreachable: Vec::new(),
        };
        for member in spec.all_but_workers() {
            let name = &member.name;
            match inventory.host(name).filter(|host| host.is_reached()) {
                Some(host) => {
                    let remains =
                        require_present(&host.remains, format_args!("what is left on {name}"))?;
                    hosts.reached.push((member, remains));
                }
                None => hosts.unreachable.push(member),
            }
        }
        Ok(hosts)
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = Member<'a>> {
        self.reached.iter().filter_map(|(spec, remains)| {
            Some(Member {
                spec,
                left: remains.member.as_ref()?,
                master: remains.master.as_ref(),
                is_started_by_hand: !self.spec.is_static_pod(spec)
                    && !self.spec.etcd.service.manage,
            })
        })
    }

    pub(crate) fn masters(&self) -> impl Iterator<Item = &'a MasterRemains> {
        self.reached
            .iter()
            .filter_map(|(_, remains)| remains.master.as_ref())
    }

    pub(crate) fn marker(&self) -> Option<&'a RebuildMarker> {
        self.reached
            .iter()
            .find_map(|(_, remains)| remains.rebuild.as_ref())
    }

    /// Returns the record of a rebuild, if the data on the hosts is what that rebuild has put or left
    /// there.
    pub(crate) fn marker_of_present_data(&self) -> Option<&'a RebuildMarker> {
        self.marker().filter(|marker| match marker.cluster_id {
            Some(id) => self
                .members()
                .any(|it| it.left.owner.is_some_and(|(_, own)| own == id)),
            None => self.members().all(|it| it.left.owner.is_some()),
        })
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.view.is_some_and(|view| view.has_quorum)
    }

    /// Returns true if the cluster file has masters, and their etcd runs on other hosts.
    pub(crate) fn has_separate_masters(&self) -> bool {
        self.spec.control_planes().next().is_some() && self.spec.topology == Topology::External
    }

    pub(crate) fn is_any_master_set_up(&self) -> bool {
        self.masters()
            .any(|it| it.installation != Installation::Bare)
    }

    fn membership(&self) -> Option<&'a StoredCluster> {
        let with_writes = self.members().filter(|it| it.left.has_writes());
        data::latest_membership(with_writes.filter_map(|it| it.left.stored.as_ref()))
    }

    /// Returns the members that have writes on their disks, and have not been removed.
    pub(crate) fn holders(&self) -> impl Iterator<Item = Member<'a>> {
        let membership = self.membership();
        let is_removed = move |it: &Member<'_>| {
            it.left
                .owner
                .is_some_and(|(id, _)| data::is_removed(membership, id))
        };
        self.members()
            .filter(move |it| it.left.has_writes() && !is_removed(it))
    }

    /// Returns true if these members are a majority of the voters. The most advanced database says who
    /// votes, because the cluster file may have hosts that have never joined.
    pub(crate) fn are_majority(&self, members: &[Member<'_>]) -> bool {
        let id = |member: &Member<'_>| member.left.owner.map(|(id, _)| id.0);
        let Some(membership) = self.membership() else {
            return members.len() * 2 > self.spec.etcd_members().count();
        };
        let voters = membership.voters(&Vec::from_iter(self.holders().filter_map(|it| id(&it))));
        let voting = members
            .iter()
            .filter_map(id)
            .filter(|id| voters.contains(id));
        voting.count() * 2 > voters.len()
    }

    /// Returns a member that has begun a cluster of its own beside the data of a larger one. kubeadm's
    /// first member does that on an emptied disk, and gets the same IDs again.
    pub(crate) fn started_empty(&self) -> Option<Member<'a>> {
        let size = |it: &Member<'_>| it.left.stored.as_ref().map(|stored| stored.members.len());
        let cluster = |it: &Member<'_>| it.left.owner.map(|(_, cluster)| cluster);
        self.members()
            .filter(|it| size(it) == Some(1))
            .find(|alone| {
                self.members()
                    .any(|other| size(&other) > Some(1) && cluster(&other) == cluster(alone))
            })
    }
}

impl Member<'_> {
    pub(crate) fn name(&self) -> NodeName {
        self.spec.name.clone()
    }

    /// Returns true if a restore could start its etcd, and its apiserver if it has one.
    pub(crate) fn can_be_restored(&self) -> bool {
        let can_start = self.left.has_all_files()
            || (self.is_started_by_hand && self.left.lost_files.is_empty());
        can_start && self.master.is_none_or(|it| it.lost_by_apiserver.is_empty())
    }
}
