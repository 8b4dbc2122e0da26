//! Takes the facts for an addition from the inventory.

use etcdha_inventory::joining::Joining;
use etcdha_inventory::matching::{MatchBy, is_listed_as};
use etcdha_inventory::{Inventory, MemberConfig};
use etcdha_manifest::bootstrap::Bootstrap;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterId, ClusterSpec, MemberSpec, NodeName, Refusal};

use super::bootstrap_state::RESTART_TIMEOUT;
use crate::Planning;
use crate::guards::known::{not_collected, require_cluster};
use crate::request::AddRequest;
use crate::rolling::Surroundings;

#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub(crate) view: ClusterView,
    /// Declared members that are not in the member list and hold another cluster's data, with that
    /// cluster's ID.
    pub(crate) foreign_members: Vec<(NodeName, ClusterId)>,
    /// The configurations of the running members.
    pub(crate) configs: Vec<MemberConfig>,
    /// What depends on the members. It is only collected if one of them may have to restart.
    pub(crate) surroundings: Option<Surroundings>,
    /// It has only the hosts that do not vote yet.
    pub(crate) joining: Joining,
}

impl Facts {
    pub(super) fn of(
        request: &Planning<AddRequest>,
        inventory: &Inventory,
        joining: &Joining,
    ) -> Result<Self, Refusal> {
        let (spec, view) = require_cluster(inventory)?;
        let mut joining = joining.clone();
        let mut hosts = Vec::new();
        for member in newcomers(request, spec, view) {
            let host = joining.hosts.iter().find(|host| host.name == member.name);
            hosts.push(
                host.ok_or_else(|| not_collected(format_args!("the host of {}", member.name)))?
                    .clone(),
            );
        }
        joining.hosts = hosts;
        let mut surroundings = None;
        // They are also collected after a run that was killed during a restart, to end its drain.
        if may_restart_a_pod(request, inventory) || !inventory.apiservers.is_not_collected() {
            surroundings = Some(Surroundings::of(inventory, RESTART_TIMEOUT)?);
        }
        Ok(Self {
            view: view.clone(),
            foreign_members: foreign_members(request, inventory, view),
            configs: inventory.configs_of_listed_members(),
            surroundings,
            joining,
        })
    }
}

/// Returns the requested members that do not vote yet.
pub fn newcomers<'s>(
    request: &AddRequest,
    spec: &'s ClusterSpec,
    view: &ClusterView,
) -> Vec<&'s MemberSpec> {
    let votes = |member: &MemberSpec| {
        let listed = MatchBy::PeerUrlAndName.find(spec, member, view.voters());
        listed.is_some_and(|voter| voter.info.has_started())
    };
    let named = request.names.iter().filter_map(|name| spec.member(name));
    named.filter(|member| !votes(member)).collect()
}

/// Returns true if a static pod could bootstrap a second cluster, and may be restarted to end that.
pub fn may_restart_a_pod(request: &AddRequest, inventory: &Inventory) -> bool {
    let bootstraps =
        |config: &MemberConfig| config.pod.is_some() && config.bootstrap == Bootstrap::Founds;
    !request.existing.no_restart && inventory.configs_of_listed_members().iter().any(bootstraps)
}

/// A cluster file may mix two clusters. That is noticed while all endpoints answer. But if one
/// cluster is down, only its data shows that the other is not the intended one.
fn foreign_members(
    request: &Planning<AddRequest>,
    inventory: &Inventory,
    view: &ClusterView,
) -> Vec<(NodeName, ClusterId)> {
    let spec = &request.spec;
    let unlisted = spec.etcd_members().filter(|member| {
        let mut listed = view.members.iter();
        !request.names.contains(&member.name)
            && !listed.any(|listed| is_listed_as(spec, member, listed))
    });
    let foreign = unlisted.filter_map(|member| {
        let (_, cluster) = inventory
            .host(&member.name)?
            .installed
            .known()?
            .data_identity?;
        (cluster != view.cluster_id).then(|| (member.name.clone(), cluster))
    });
    foreign.collect()
}
