//! Finds the member that is to leave, in the member list, in the cluster file and by its data.

use etcdha_inventory::matching::{MatchBy, is_listed_as};
use etcdha_inventory::nodes::is_node;
use etcdha_inventory::repointing::Repointing;
use etcdha_inventory::wiping::HostToWipe;
use etcdha_inventory::{Fact, InstalledMember, Inventory, KubernetesView, PendingRemovals};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, Refusal, Topology};

use crate::Planning;
use crate::commands::roles;
use crate::guards::known::{ensure_reached, require_cluster, require_host};
use crate::request::RemoveRequest;

#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub(crate) view: ClusterView,
    /// Its entry in the member list; `None` if it is not, or no longer, a member.
    pub(crate) listed: Option<MemberView>,
    /// Its node in the cluster file.
    pub(crate) node: Option<MemberSpec>,
    pub(crate) host: Host,
    /// What receipts say about earlier removals and restores.
    pub(crate) earlier: PendingRemovals,
    /// Whether that host holds the CA's key, according to the cluster file.
    pub(crate) holds_ca_key: bool,
    pub(crate) kubernetes: Fact<KubernetesView>,
    /// The jobs and secrets on its host, if that leaves the cluster with it.
    pub(crate) to_wipe: Option<HostToWipe>,
}

/// The host of a member.
#[derive(Clone, Debug)]
pub(crate) enum Host {
    /// The cluster file does not name it.
    Unknown,
    /// It can't be reached, for this reason.
    Unreachable(String),
    /// It was reached.
    Found(InstalledMember),
}

/// What a removal needs besides the inventory. The collector finds it by [`Leaving`].
#[derive(Clone, Debug, Default)]
pub struct RemovalFacts {
    /// The apiservers that use the member, if there are any.
    pub repointing: Option<Repointing>,
    /// The jobs and secrets on its host, if that leaves the cluster with it.
    pub to_wipe: Option<HostToWipe>,
}

/// What the collector has to know of the member, to find the apiservers that use it.
#[derive(Clone, Debug)]
pub struct Leaving {
    pub node: Option<MemberSpec>,
    pub listed: Option<MemberView>,
    /// The URLs under which it may be used.
    pub client_urls: Vec<ClientUrl>,
    /// True if its host was reached, and has no part in the cluster afterwards.
    pub takes_host_along: bool,
}

impl Leaving {
    /// # Errors
    /// The inventory lacks the member list.
    pub fn find(request: &RemoveRequest, inventory: &Inventory) -> Result<Self, Refusal> {
        let (spec, _) = require_cluster(inventory)?;
        let facts = Facts::of(request, inventory)?;
        Ok(Self {
            client_urls: facts.client_urls(spec),
            takes_host_along: !request.rejoins
                && matches!(facts.host, Host::Found(_))
                && facts.is_last_use_of_host(spec),
            node: facts.node,
            listed: facts.listed,
        })
    }
}

impl Facts {
    pub(super) fn of(request: &RemoveRequest, inventory: &Inventory) -> Result<Self, Refusal> {
        let (spec, view) = require_cluster(inventory)?;
        let listed = roles::listed(spec, view, &request.who).cloned();
        let is_its_node = |node: &&MemberSpec| {
            node.name.as_str() == request.who
                || MatchBy::PeerUrl.find(spec, node, &listed).is_some()
        };
        // The cluster file may already have dropped its role, so all nodes are searched.
        let (node, host) = match spec.members.iter().find(is_its_node) {
            Some(node) => (Some(node.clone()), host_of(inventory, node)?),
            None => find_moved(inventory, listed.as_ref())?,
        };
        let ca_host = inventory.ca_host.known();
        Ok(Self {
            view: view.clone(),
            listed: listed.or_else(|| find_by_data(view, &host)),
            holds_ca_key: node
                .as_ref()
                .is_some_and(|node| Some(&node.name) == ca_host),
            to_wipe: None,
            node,
            host,
            earlier: inventory
                .runs
                .known()
                .map(|runs| runs.removals.clone())
                .unwrap_or_default(),
            kubernetes: inventory.kubernetes.clone(),
        })
    }

    /// The client URLs under which the member may be used.
    pub(super) fn client_urls(&self, spec: &ClusterSpec) -> Vec<ClientUrl> {
        let declared = self.node.iter().map(|node| spec.client_url(node));
        let listed = self
            .listed
            .iter()
            .flat_map(|member| member.info.client_urls.clone());
        let mut urls: Vec<_> = declared.chain(listed).collect();
        // An entry without a process may have the URLs of a real member, which stay in use.
        if self.listed.as_ref().is_some_and(MemberView::is_leftover) {
            let real = self
                .view
                .members
                .iter()
                .filter(|member| !member.is_leftover());
            urls.retain(|url| {
                real.clone()
                    .all(|member| !member.info.client_urls.contains(url))
            });
        }
        urls
    }

    /// A master stays a master, and a leftover entry may have the URLs of a member that stays.
    pub(super) fn is_last_use_of_host(&self, spec: &ClusterSpec) -> bool {
        let leaving = self.listed.as_ref().map(|member| member.info.id);
        let mut staying = self
            .view
            .members
            .iter()
            .filter(|it| Some(it.info.id) != leaving);
        let node = self.node.as_ref().filter(|node| !is_node(node));
        node.is_some_and(|node| !staying.any(|listed| is_listed_as(spec, node, listed)))
    }

    /// Returns its node if that is a master which is left without the member that it is declared to have.
    pub(super) fn staying_master(&self, request: &Planning<RemoveRequest>) -> Option<&MemberSpec> {
        let is_leftover = self.listed.as_ref().is_some_and(MemberView::is_leftover);
        let is_stacked = request.spec.topology == Topology::Stacked;
        let node = (self.node.as_ref()).filter(|_| is_stacked && !request.rejoins && !is_leftover);
        node.filter(|node| node.roles == Topology::Stacked.default_roles())
    }

    /// Whether its host serves a second cluster.
    pub(super) fn serves_second_cluster(&self, spec: &ClusterSpec) -> bool {
        let mut others = self.view.others.iter().flat_map(|other| &other.endpoints);
        let urls = self.client_urls(spec);
        others.any(|url| urls.contains(url))
    }
}

/// Finds a member by the ID in its data. It may be listed under a different address than in the
/// cluster file, such as a DNS name, and must not be mistaken for one that has left.
pub(super) fn find_by_data(view: &ClusterView, host: &Host) -> Option<MemberView> {
    let Host::Found(host) = host else { return None };
    let (id, _) = host
        .data_identity
        .filter(|(_, cluster)| *cluster == view.cluster_id)?;
    let mut members = view.members.iter();
    members.find(|member| member.info.id == id).cloned()
}

/// Finds the host of a member whose address in the cluster file is outdated. The node of the same
/// name may be another host by now, so only the member's data on it is proof.
fn find_moved(
    inventory: &Inventory,
    listed: Option<&MemberView>,
) -> Result<(Option<MemberSpec>, Host), Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let mut nodes = spec.members.iter();
    if let Some(listed) = listed
        && let Some(node) = nodes.find(|node| node.etcd_name() == listed.info.name)
        && let host = host_of(inventory, node)?
        && find_by_data(view, &host).is_some_and(|owner| owner.info.id == listed.info.id)
    {
        return Ok((Some(node.clone()), host));
    }
    Ok((None, Host::Unknown))
}

/// A member can be removed without its host. What was not seen there is left as it is.
fn host_of(inventory: &Inventory, node: &MemberSpec) -> Result<Host, Refusal> {
    let host = require_host(inventory, &node.name)?;
    if let Err(refusal) = ensure_reached(host) {
        return Ok(Host::Unreachable(refusal.what));
    }
    Ok(match host.installed.get() {
        Ok(Some(installed)) => Host::Found(installed.clone()),
        Ok(None) => Host::Unknown,
        Err(why) => Host::Unreachable(why.to_string()),
    })
}
