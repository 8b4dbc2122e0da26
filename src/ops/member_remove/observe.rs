//! What `member remove` looks at: the cluster, the member's host, the apiservers that use it. Changes nothing.

use std::path::PathBuf;

use crate::cluster::{self, ClusterAccess, ClusterView, MemberView};
use crate::model::{ClientUrl, ClusterId, ClusterSpec, MemberId, MemberSpec, Role};
use crate::ops::ObserveError;
use crate::ops::Refusal;
use crate::ops::apiserver_nodes::users_of;
use crate::ops::apiserver_repoint::{self, FileWish, RepointRequest, Wish, unproven_first};
use crate::ops::host_identity;
use crate::ops::kubernetes_view::KubernetesView;
use crate::ops::member_ca::keeper;
use crate::ops::member_files::MemberFiles;
use crate::ops::member_roles;
use crate::ops::node_files::local_node;
use crate::plan::{FileExpectation, Starter};
use crate::sys::files::FileError;
use crate::sys::look;

use super::MemberRemoveRequest;

/// What was found.
#[derive(Debug)]
pub struct Looked {
    /// The facts.
    pub observed: Observed,
    /// How to reach the cluster from now on: through the members that answer and stay.
    pub access: ClusterAccess,
}

/// What the plan is made of.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The cluster.
    pub view: ClusterView,
    /// The member as it is listed; none where it is not a member, or no more.
    pub listed: Option<MemberView>,
    /// Its node in the cluster file.
    pub node: Option<MemberSpec>,
    /// Its host.
    pub host: Host,
    /// True where the cluster file has the CA's key on that host.
    pub keeps_ca: bool,
    /// What Kubernetes knows.
    pub kubernetes: KubernetesView,
    /// The apiservers that use the member, and what they are to use.
    pub apiservers: Option<(RepointRequest, apiserver_repoint::Observed)>,
}

/// The host of a member.
#[derive(Clone, Debug)]
pub enum Host {
    /// The cluster file does not name it.
    Unknown,
    /// It can't be reached, and why.
    Away(String),
    /// What is there.
    Found(ObservedHost),
}

/// What of a member is on its host.
#[derive(Clone, Debug)]
pub struct ObservedHost {
    /// What starts it.
    pub starter: Starter,
    /// The unit that a person has to stop.
    pub unmanaged_unit: Option<String>,
    /// Its data directory, links followed.
    pub data_dir: PathBuf,
    /// The log's own directory.
    pub wal_dir: Option<PathBuf>,
    /// Whose data it holds.
    pub data_of: Option<(MemberId, ClusterId)>,
    /// True where there is data, also such as is too damaged to tell whose.
    pub has_data: bool,
}

/// Looks at everything the removal decides on.
///
/// # Errors
/// Where no member answers, or files can't be read.
pub async fn observe(
    request: &MemberRemoveRequest,
    access: &ClusterAccess,
) -> Result<Looked, ObserveError> {
    let view = cluster::observe_settled(access).await?;
    let (node, listed) = find(request, &view);
    let host = match &node {
        None => Host::Unknown,
        Some(member) => host(request, member)?,
    };
    let listed = listed.or_else(|| known_by_data(&view, &host));
    let staying = view.live_endpoints().into_iter().filter(|url| {
        let mut leaving = listed.iter().flat_map(|member| &member.info.client_urls);
        !leaving.any(|own| own == url)
    });
    let access = access.with_endpoints(staying.collect());
    let mut observed = Observed {
        kubernetes: KubernetesView::look(
            &request.spec,
            request.kubeconfig.as_deref(),
            access.timeout,
        )
        .await,
        apiservers: None,
        keeps_ca: keeper(&request.spec).is_some_and(|it| node.as_ref() == Some(it)),
        listed,
        node,
        host,
        view,
    };
    if !request.keep_apiservers && !access.endpoints.is_empty() {
        observed.apiservers = apiservers(request, &observed, &access).await?;
    }
    Ok(Looked { observed, access })
}

/// The member that is meant, and its node.
fn find(
    request: &MemberRemoveRequest,
    view: &ClusterView,
) -> (Option<MemberSpec>, Option<MemberView>) {
    let (spec, who) = (&request.spec, request.who.as_str());
    let listed = member_roles::listed(spec, view, who).cloned();
    let is_its = |node: &&MemberSpec| {
        let url = spec.peer_url(node);
        let mut listed = listed.iter();
        node.name.as_str() == who || listed.any(|member| member.info.peer_urls.contains(&url))
    };
    // The file may have taken the role from it already.
    let node = spec.members.iter().find(is_its).cloned();
    (node, listed)
}

/// A member may be listed with another address than the cluster file has, such as a name. Its data tells who it is: it must not
/// be taken for one that has left.
pub(super) fn known_by_data(view: &ClusterView, host: &Host) -> Option<MemberView> {
    let Host::Found(host) = host else { return None };
    let (id, _) = host.data_of?;
    let mut members = view.members.iter();
    members.find(|member| member.info.id == id).cloned()
}

fn host(request: &MemberRemoveRequest, member: &MemberSpec) -> Result<Host, FileError> {
    let spec = &request.spec;
    if let Err(refusal) = host_identity::demand_running(spec, [member]) {
        return Ok(Host::Away(refusal.what));
    }
    let files = match MemberFiles::look(spec, member, &request.backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(Host::Away(why)),
    };
    let pod = files.pod.filter(|pod| !pod.is_aside);
    let (starter, unmanaged_unit) = match (pod, files.unit) {
        (Some(pod), _) => {
            let expect = FileExpectation::of(pod.text.as_bytes());
            let path = pod.path;
            (Starter::Manifest { path, expect }, None)
        }
        (None, Some((name, true))) => (Starter::Unit { name }, None),
        (None, unit) => (Starter::Nothing, unit.map(|(name, _)| name)),
    };
    Ok(Host::Found(ObservedHost {
        starter,
        unmanaged_unit,
        has_data: look::exists(&local_node(member).local(&files.data_dir.join("member"))),
        data_dir: files.data_dir,
        wal_dir: files.wal_dir,
        data_of: files.data_of,
    }))
}

/// The cluster file as it will be: the member's node goes on without etcd.
fn without(spec: &ClusterSpec, leaving: Option<&MemberSpec>) -> ClusterSpec {
    let mut spec = spec.clone();
    let members = spec.members.iter_mut();
    for member in members.filter(|member| leaving.is_some_and(|it| it.name == member.name)) {
        member.roles.remove(&Role::Etcd);
    }
    spec
}

/// Looks at the apiservers that ask the member; none where nobody does.
async fn apiservers(
    request: &MemberRemoveRequest,
    observed: &Observed,
    access: &ClusterAccess,
) -> Result<Option<(RepointRequest, apiserver_repoint::Observed)>, ObserveError> {
    let names = users_of(&request.spec, &observed.client_urls(&request.spec))?;
    let names = unproven_first(&request.spec, &request.receipts, "member remove", names);
    if names.is_empty() {
        return Ok(None);
    }
    let repoint = RepointRequest {
        spec: without(&request.spec, observed.node.as_ref()),
        names,
        wish: Wish::of(request.spec.topology),
        files: FileWish::default(),
        joining: Vec::new(),
        moved: None,
        migrate: false,
        wait_seconds: request.wait_seconds,
        kubeconfig: request.kubeconfig.clone(),
        receipts: request.receipts.clone(),
        backup_dir: request.backup_dir.clone(),
    };
    let seen = apiserver_repoint::observe(&repoint, access).await?;
    Ok(Some((repoint, seen)))
}

impl Observed {
    /// Where clients may ask the member.
    pub(super) fn client_urls(&self, spec: &ClusterSpec) -> Vec<ClientUrl> {
        let declared = self.node.iter().map(|node| spec.client_url(node));
        let listed = self
            .listed
            .iter()
            .flat_map(|it| it.info.client_urls.clone());
        declared.chain(listed).collect()
    }

    /// Refuses as the apiservers' own command does.
    ///
    /// # Errors
    /// A [`Refusal`] of `apiserver repoint`.
    pub(super) fn repointed(&self) -> Result<Option<crate::plan::Plan>, Refusal> {
        let apiservers = self.apiservers.as_ref();
        apiservers
            .map(|(request, seen)| apiserver_repoint::plan(request, seen))
            .transpose()
    }
}
