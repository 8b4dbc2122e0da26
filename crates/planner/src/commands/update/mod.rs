//! Plans `member update` for a host that has both its old and its new address.
//!
//! The certificate is reissued first, because peers check the caller's address. Then the member
//! listens on both addresses, the others test the new one, and only then is the member list
//! updated. Apiservers, kubeadm and the cluster file follow. An old address is dropped once it is
//! no longer in the cluster file and nothing uses it.

pub mod address_gone;
mod plan;
#[cfg(test)]
pub(crate) mod tests;

use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::moving::Moving;
use etcdha_inventory::repointing::Repointing;
use etcdha_inventory::{Inventory, MemberConfig, Part};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClientUrl, ClusterSpec, Host, MemberSpec, Refusal, RefusalId};
use etcdha_steps::Plan;

use super::repoint;
use crate::Planning;
use crate::guards::health::loopback_peer;
use crate::guards::known::require_cluster;
use crate::request::{RepointRequest, ServerSelection, UpdateRequest};
use crate::rolling::Surroundings;

/// The command's name in plans and receipts.
pub const COMMAND: &str = "member update";

/// The parts of the inventory that a move needs.
pub const NEEDS: [Part; 7] = [
    Part::Etcd,
    Part::Setups,
    Part::Databases,
    Part::NextStarts,
    Part::Apiservers,
    Part::Kubernetes,
    Part::FrontEnds,
];

#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub(crate) view: ClusterView,
    /// Its entry in the member list.
    pub(crate) listed: Option<MemberView>,
    /// The configurations of the running members.
    pub(crate) configs: Vec<MemberConfig>,
    pub(crate) moving: Moving,
    /// The plan for the apiservers that use a former address.
    pub(crate) repointing: Result<Plan, Refusal>,
    pub(crate) surroundings: Surroundings,
}

/// Plans the changes that make the member match the cluster file.
///
/// # Errors
/// The cluster can't spare the member, or its new address would not work.
pub fn plan(
    request: &Planning<UpdateRequest>,
    member: &MemberSpec,
    inventory: &Inventory,
    moving: &Moving,
    repointing: Option<&Repointing>,
) -> Result<Plan, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let repoint = request.with(RepointRequest::new(ServerSelection::of(spec.topology)));
    let facts = Facts {
        view: view.clone(),
        listed: listed(spec, member, view).cloned(),
        configs: inventory.configs_of_listed_members(),
        moving: moving.clone(),
        repointing: repoint::plan(&repoint, repointing),
        surroundings: Surroundings::of(inventory, request.wait_seconds)?,
    };
    plan::plan(request, member, &facts)
}

/// Finds the listed member that has one of the host's addresses, old or new. After its disk has moved,
/// only its id shows that: it is the one that answers there.
pub fn listed<'v>(
    spec: &ClusterSpec,
    member: &MemberSpec,
    view: &'v ClusterView,
) -> Option<&'v MemberView> {
    let alone = loopback_peer(view).filter(|listed| listed.info.name == member.etcd_name());
    let url = spec.client_url(member);
    let answering = view.members.iter().find(|listed| {
        let is_there =
            listed.seen_at.as_ref() == Some(&url) || listed.info.client_urls.contains(&url);
        is_there
            && listed
                .status
                .as_ref()
                .is_ok_and(|it| it.member_id == listed.info.id)
    });
    MatchBy::AnyAddress
        .find(spec, member, &view.members)
        .or(alone)
        .or(answering)
}

/// The member's client URLs at its former addresses.
pub fn former_urls(spec: &ClusterSpec, member: &MemberSpec) -> Vec<ClientUrl> {
    let addresses = member.extra_addresses.iter();
    addresses
        .map(|ip| spec.etcd.client_url(Host::Ip(*ip)))
        .collect()
}

/// Returns the refusal for a member that needs a certificate which no CA can sign.
pub fn no_ca(member: &MemberSpec, why: &str) -> Refusal {
    let what = format!("{} needs a certificate for its address: {why}", member.name);
    Refusal::new(RefusalId::CaUnusable, what, "name the CA's files: pki.ca")
}
