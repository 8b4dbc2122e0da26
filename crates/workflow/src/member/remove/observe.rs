//! Collects the facts for `member remove`: the cluster, the member's host and the apiservers that
//! use it. Read-only.

use std::path::PathBuf;

use etcdha_clients::etcd::{ClusterAccess, ClusterView, MemberView};
use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::{Fact, KubernetesView, PendingRemovals};
use etcdha_model::{ClientUrl, ClusterId, ClusterSpec, MemberId, MemberSpec, Role};
use etcdha_plan::{FileExpectation, Supervisor};
use etcdha_planner::commands::roles;

use super::MemberRemoveRequest;
use crate::apiserver::nodes::{FoundManifest, apiservers_using};
use crate::apiserver::repoint::{
    EtcdTlsFiles, RepointRequest, ServerSelection, Serving, unverified_first,
};
use crate::certs::ca_location::ca_key_holder;
use crate::cluster::second_cluster;
use crate::collect::observe_kubernetes;
use crate::member::expected::Expected;
use crate::member::files::MemberFiles;
use crate::member::pending_removals::read_removals;
use crate::{Cluster, ObserveError, Refusal, apiserver, member, node};

/// The facts, with the cluster access needed to apply the plan.
#[derive(Debug)]
pub(crate) struct RemoveObservation {
    /// The facts.
    pub(crate) observed: Observed,
    /// Access for the rest of the run: the members that respond and stay.
    pub(crate) access: ClusterAccess,
}

/// The input of the `member remove` planner.
#[derive(Clone, Debug)]
pub(crate) struct Observed {
    /// The cluster.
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
    /// What Kubernetes knows.
    pub(crate) kubernetes: Fact<KubernetesView>,
    /// The apiservers that use the member, and the request to repoint them.
    pub(crate) apiservers: Option<(RepointRequest, apiserver::repoint::Observed)>,
}

/// The host of a member.
#[derive(Clone, Debug)]
pub(crate) enum Host {
    /// The cluster file does not name it.
    Unknown,
    /// It can't be reached, for this reason.
    Unreachable(String),
    /// It was reached.
    Found(ObservedHost),
}

/// The member's files on its host.
#[derive(Clone, Debug)]
pub(crate) struct ObservedHost {
    /// The static pod or unit that runs it.
    pub(crate) supervisor: Supervisor,
    /// The unit that the operator has to stop.
    pub(crate) unmanaged_unit: Option<String>,
    /// Its data directory, with links resolved.
    pub(crate) data_dir: PathBuf,
    /// Its separate WAL directory, if it has one.
    pub(crate) wal_dir: Option<PathBuf>,
    /// The member and the cluster that the data belongs to.
    pub(crate) data_identity: Option<(MemberId, ClusterId)>,
    /// Whether there is data, even if it is too damaged to identify.
    pub(crate) has_data: bool,
}

/// Collects all facts that `member remove` needs.
///
/// # Errors
/// No member responds, or files can't be read.
pub(crate) async fn observe(
    request: &MemberRemoveRequest,
    access: &ClusterAccess,
    expected: &Expected,
) -> Result<RemoveObservation, ObserveError> {
    let earlier = read_removals(&request.spec, &request.receipts);
    let view = match &expected.view {
        Some(view) => view.clone(),
        None => second_cluster::observe(&request.spec, access, &earlier).await?,
    };
    let (node, listed) = find(request, &view);
    let (node, host) = match node {
        None => find_moved(request, &view, listed.as_ref())?,
        Some(node) => {
            let host = host(request, &node)?;
            (Some(node), host)
        }
    };
    let listed = listed.or_else(|| find_by_data(&view, &host));
    let staying = expected
        .live_endpoints(&request.spec, &view)
        .into_iter()
        .filter(|url| {
            let mut leaving = listed.iter().flat_map(|member| &member.info.client_urls);
            !leaving.any(|own| own == url)
        });
    let access = access.with_endpoints(staying.collect());
    let mut observed = Observed {
        kubernetes: observe_kubernetes(
            &request.spec,
            request.kubeconfig.as_deref(),
            access.timeout,
        )
        .await,
        apiservers: None,
        holds_ca_key: ca_key_holder(&request.spec).is_some_and(|it| node.as_ref() == Some(it)),
        earlier,
        listed,
        node,
        host,
        view,
    };
    if !request.keep_apiservers && !access.endpoints.is_empty() {
        observed.apiservers = apiservers(request, &observed, &access, expected).await?;
    }
    Ok(RemoveObservation { observed, access })
}

/// Finds the requested member in the cluster file and in the member list.
fn find(
    request: &MemberRemoveRequest,
    view: &ClusterView,
) -> (Option<MemberSpec>, Option<MemberView>) {
    let (spec, who) = (&request.spec, request.who.as_str());
    let listed = roles::listed(spec, view, who).cloned();
    let is_its_node = |node: &&MemberSpec| {
        node.name.as_str() == who || MatchBy::PeerUrl.find(spec, node, &listed).is_some()
    };
    // Search all nodes: the cluster file may already have dropped its etcd role.
    let node = spec.members.iter().find(is_its_node).cloned();
    (node, listed)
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
    request: &MemberRemoveRequest,
    view: &ClusterView,
    listed: Option<&MemberView>,
) -> Result<(Option<MemberSpec>, Host), FileError> {
    let mut nodes = request.spec.members.iter();
    if let Some(listed) = listed
        && let Some(node) = nodes.find(|node| node.etcd_name() == listed.info.name)
        && let host = host(request, node)?
        && find_by_data(view, &host).is_some_and(|it| it.info.id == listed.info.id)
    {
        return Ok((Some(node.clone()), host));
    }
    Ok((None, Host::Unknown))
}

fn host(request: &MemberRemoveRequest, member: &MemberSpec) -> Result<Host, FileError> {
    let spec = &request.spec;
    if let Err(refusal) = node::identity::ensure_running(spec, [member]) {
        return Ok(Host::Unreachable(refusal.what));
    }
    let files = match MemberFiles::locate(spec, member, &request.backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(Host::Unreachable(why)),
    };
    let pod = files.pod.filter(|pod| !pod.is_set_aside);
    let (supervisor, unmanaged_unit) = match (pod, files.unit) {
        (Some(pod), _) => {
            let expect = FileExpectation::of_text(&pod.text);
            let path = pod.path;
            (Supervisor::Manifest { path, expect }, None)
        }
        (None, Some((name, true))) => (Supervisor::Unit { name }, None),
        (None, unit) => (Supervisor::Nothing, unit.map(|(name, _)| name)),
    };
    Ok(Host::Found(ObservedHost {
        supervisor,
        unmanaged_unit,
        has_data: stat::exists(spec.host(member).path(files.data_dir.join("member")))?,
        data_dir: files.data_dir,
        wal_dir: files.wal_dir,
        data_identity: files.data_identity,
    }))
}

/// The cluster file as it will be: the member's node stays, without the etcd role.
fn without(spec: &Cluster, leaving: Option<&MemberSpec>) -> Cluster {
    let mut spec = spec.clone();
    let members = spec.members.iter_mut();
    for member in members.filter(|member| leaving.is_some_and(|it| it.name == member.name)) {
        member.roles.remove(&Role::Etcd);
    }
    spec
}

/// Observes the apiservers that use the member. Returns `None` if there are none.
async fn apiservers(
    request: &MemberRemoveRequest,
    observed: &Observed,
    access: &ClusterAccess,
    expected: &Expected,
) -> Result<Option<(RepointRequest, apiserver::repoint::Observed)>, ObserveError> {
    let names = apiservers_using(&request.spec, &observed.client_urls(&request.spec))?;
    let commands = [
        super::COMMAND,
        member::replace::COMMAND,
        crate::cluster::size::SHRINK,
    ];
    let names = unverified_first(&request.spec, &request.receipts, &commands, names);
    if names.is_empty() {
        return Ok(None);
    }
    let repoint = RepointRequest {
        spec: without(&request.spec, observed.node.as_ref()),
        names,
        selection: ServerSelection::of(request.spec.topology),
        files: EtcdTlsFiles::default(),
        joining: expected.joining.clone(),
        moved: None,
        migrate: false,
        wait_seconds: request.wait_seconds,
        kubeconfig: request.kubeconfig.clone(),
        receipts: request.receipts.clone(),
        backup_dir: request.backup_dir.clone(),
    };
    let mut facts = apiserver::repoint::observe(&repoint, access).await?;
    adjust_for_second_cluster(request, observed, &mut facts)?;
    Ok(Some((repoint, facts)))
}

/// Corrects the apiserver facts for a second cluster. An apiserver that uses only present or former
/// hosts of this cluster counts as serving it, whatever responds there now. One that uses a second
/// cluster does not count as ready.
fn adjust_for_second_cluster(
    request: &MemberRemoveRequest,
    observed: &Observed,
    facts: &mut apiserver::repoint::Observed,
) -> Result<(), FileError> {
    let (spec, view) = (&request.spec, &observed.view);
    let mut gone: Vec<_> = view
        .others
        .iter()
        .flat_map(|it| it.endpoints.clone())
        .collect();
    if !gone.is_empty() {
        let on_second_cluster = apiservers_using(spec, &gone)?;
        facts
            .others
            .retain(|other| !on_second_cluster.contains(&other.name));
        for node in facts
            .nodes
            .iter_mut()
            .filter(|it| on_second_cluster.contains(&it.name))
        {
            node.ready = Err("it uses a second cluster".to_owned());
        }
    }
    let former = observed
        .earlier
        .uncleaned
        .iter()
        .filter_map(|name| spec.member(name));
    gone.extend(former.map(|node| spec.client_url(node)));
    let listed = view.members.iter().flat_map(|it| &it.info.client_urls);
    let ours: Vec<_> = listed.chain(&gone).collect();
    for node in &mut facts.nodes {
        if let FoundManifest::One(manifest) = &node.manifest
            && manifest
                .settings
                .etcd
                .dial
                .iter()
                .all(|url| ours.contains(&url))
        {
            node.serving = Serving::MemberOf(view.cluster_id);
        }
    }
    Ok(())
}

impl Observed {
    /// The client URLs under which the member may be used.
    pub(super) fn client_urls(&self, spec: &ClusterSpec) -> Vec<ClientUrl> {
        let declared = self.node.iter().map(|node| spec.client_url(node));
        let listed = self
            .listed
            .iter()
            .flat_map(|it| it.info.client_urls.clone());
        declared.chain(listed).collect()
    }

    /// Whether its host serves a second cluster.
    pub(super) fn serves_second_cluster(&self, spec: &ClusterSpec) -> bool {
        let mut others = self.view.others.iter().flat_map(|it| &it.endpoints);
        let urls = self.client_urls(spec);
        others.any(|url| urls.contains(url))
    }

    /// Plans the repointing of the apiservers, as `apiserver repoint` does.
    ///
    /// # Errors
    /// A [`Refusal`] of `apiserver repoint`.
    pub(super) fn plan_repoint(&self) -> Result<Option<etcdha_plan::Plan>, Refusal> {
        let apiservers = self.apiservers.as_ref();
        apiservers
            .map(|(request, facts)| apiserver::repoint::plan(request, facts))
            .transpose()
    }
}
