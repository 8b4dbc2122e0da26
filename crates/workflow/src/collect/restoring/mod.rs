//! Collects the facts for a restore of a whole cluster: the snapshot, every host's files, and the
//! running servers.

mod kubelets;
mod members;
mod origin;
mod running;
mod snapshot;
mod undeclared;

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::apiserver::ensure_ready;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::apiserver_access;
use etcdha_host::files::FileError;
use etcdha_host::tcp::probe;
use etcdha_host::{Hosts, parallel_map};
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{
    FoundEncryption, InspectedSnapshot, ObservedApiserver, Restoring, RetiredKeys,
};
use etcdha_inventory::{MANIFEST_DIR, Part};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{MemberSpec, NodeName, Role};
use etcdha_pki::Name;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::commands::restore::cluster::ClusterRestore;
use etcdha_planner::member_files::MANIFEST_MODE;
use etcdha_steps::SET_ASIDE;
use futures_util::future::join_all;
use members::observed_member;
pub use members::{last_writes, supervisor_of};
pub use snapshot::observe_snapshot;

use super::observe_kubernetes;
use crate::Cluster;
use crate::apiserver::credentials::{credential_candidates, select_credentials};
use crate::apiserver::nodes::{control_plane, find_manifest, find_manifest_in};
use crate::certs::retired;
use crate::hosts::encryption::{find as find_encryption, retired_keys};
use crate::hosts::files::operator_node;
use crate::hosts::identity;
use crate::hosts::survey::{Reader, Survey};
use crate::snapshot::files::signers_of;
use crate::snapshot::restore::reserve_space;

/// A restore, with the way to its snapshot and its hosts. It dereferences to the request.
#[derive(Clone, Debug)]
pub struct ClusterRestoreRequest {
    pub spec: Cluster,
    /// The plain snapshot, if it differs from the named file because it was fetched or decoded.
    pub opened: Option<Arc<File>>,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// Where copies of files are kept, on each node.
    pub backup_dir: PathBuf,
    pub request: ClusterRestore,
}

impl Deref for ClusterRestoreRequest {
    type Target = ClusterRestore;

    fn deref(&self) -> &ClusterRestore {
        &self.request
    }
}

impl DerefMut for ClusterRestoreRequest {
    fn deref_mut(&mut self) -> &mut ClusterRestore {
        &mut self.request
    }
}

/// Inspects the hosts and the running servers. `access` says how to connect to etcd.
///
/// # Errors
/// If a host's files can't be read.
pub async fn observe(
    request: &ClusterRestoreRequest,
    snapshot: InspectedSnapshot,
    access: &ClusterAccess,
) -> Result<Restoring, FileError> {
    let (spec, backup_dir) = (&request.spec, &request.backup_dir);
    let survey = Survey::of(&[Part::Apiservers]).with(Reader::Restore);
    let _observation = survey.begin(spec);
    // Read the logs before querying any server: a write that no response shows is then also missing
    // from the logs.
    let members = parallel_map(request.members(), |it| {
        observed_member(spec, it, backup_dir)
    });
    let members: Result<Vec<_>, _> = members.into_iter().collect();
    let (left_out, masters): (Vec<_>, Vec<_>) =
        control_plane(&request.spec).partition(|member| request.is_left_out(&member.name));
    // After a disaster most of them time out, so query them concurrently.
    let (apiservers, stray_apiservers) = tokio::join!(
        join_all(masters.into_iter().map(|it| apiserver(request, it))),
        join_all(left_out.into_iter().map(|it| stray_apiserver(
            &access.hosts,
            it,
            request.spec.apiserver.port
        ))),
    );
    let apiservers: Result<Vec<_>, _> = apiservers.into_iter().collect();
    let apiservers = apiservers?;
    let stray_apiservers = stray_apiservers.into_iter().flatten().collect();
    let mut members = members?;
    for (member, declared) in members.iter_mut().zip(request.members()) {
        if let Some(data) = &mut member.data {
            reserve_space(
                &mut data.data_dir,
                &request.spec.host(declared),
                &snapshot.contents,
            );
        }
    }
    let mut origin = origin::find(request, &members);
    let contents = snapshot.contents.as_ref().ok();
    let kube_system = contents.and_then(|it| it.summary.origin.kube_system.as_ref());
    let (undeclared, (running, unreadable)) = tokio::join!(
        undeclared::find(request, &members, &origin, access),
        running::find(request, &members, kube_system, access)
    );
    origin::compare(
        &mut origin,
        request,
        &snapshot,
        (&members, &apiservers),
        &running,
    );
    let rotated_master =
        retired::rotated_master(&request.spec, apiservers.iter().map(|found| &found.name));
    let is_api_ready = apiservers.iter().any(|found| found.ready.is_ok());
    let can_ask = rotated_master.is_some() && is_api_ready;
    // Without a quorum, an apiserver lets every attempt time out, while the outage goes on.
    let may_list = is_api_ready || !unreadable.is_empty() || running.iter().any(|it| it.has_quorum);
    let api_timeout = may_list.then_some(access.timeout);
    let (kubelets, later_nodes) = kubelets::observe(request, &snapshot, api_timeout).await;
    Ok(Restoring {
        rotated_master,
        has_retired_ca: can_ask
            && Box::pin(retired::is_published(&request.spec, access.timeout)).await,
        kubeadm_lacks_state: kubeadm_lacks_state(request, &apiservers, access).await,
        undeclared: undeclared?,
        stored_values: snapshot::stored_values(request, &snapshot, &apiservers)?,
        kubelets,
        later_nodes,
        snapshot,
        origin,
        members,
        apiservers,
        running,
        unreadable,
        user: user_of(access),
        stray_apiservers,
    })
}

/// Makes the reads of [`observe`] on one host.
pub(crate) fn read_ahead(spec: &Cluster, member: &MemberSpec) {
    if member.roles.contains(&Role::Etcd) {
        drop(observed_member(spec, member, Path::new("")));
    }
    if member.roles.contains(&Role::ControlPlane) {
        drop(apiserver_files(spec, member, Path::new("")));
    }
}

/// Returns the name of a left-out host if an apiserver still listens there.
async fn stray_apiserver(hosts: &Hosts, member: &MemberSpec, port: u16) -> Option<NodeName> {
    let answer = probe(hosts, member.address, port, Duration::from_secs(1)).await;
    (answer == TcpProbeResult::Open).then(|| member.name.clone())
}

/// Returns what a master's files say of its apiserver.
fn apiserver_files(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<ObservedApiserver, FileError> {
    let node = spec.node(member);
    let mut seen = ObservedApiserver {
        name: member.name.clone(),
        root: node.host.root().shown(),
        manifest: find_manifest(&node, member, spec)?,
        is_set_aside: false,
        encryption: FoundEncryption::None,
        retired_keys: RetiredKeys::default(),
        signers: BTreeMap::new(),
        target: None,
        ready: Err("it has no manifest".to_owned()),
    };
    if matches!(seen.manifest, FoundManifest::None) {
        let aside = node.backups(backup_dir).join(SET_ASIDE);
        seen.manifest = find_manifest_in(&aside, &node, member, spec)?;
        if let FoundManifest::One(manifest) = &mut seen.manifest {
            let name = manifest.path.file_name().unwrap_or_default();
            manifest.path = Path::new(MANIFEST_DIR).join(name);
            manifest.mode = MANIFEST_MODE;
            seen.is_set_aside = true;
        }
    }
    let FoundManifest::One(manifest) = &seen.manifest else {
        return Ok(seen);
    };
    seen.encryption = find_encryption(&node, &manifest.text)?;
    seen.retired_keys = retired_keys(&node, &seen.encryption)?;
    let pod = ComponentPod::parse(Component::Apiserver, manifest.text.as_bytes()).ok();
    seen.signers = signers_of(&node, pod.as_ref())?;
    Ok(seen)
}

async fn apiserver(
    request: &ClusterRestoreRequest,
    member: &MemberSpec,
) -> Result<ObservedApiserver, FileError> {
    let (node, spec) = (request.spec.node(member), &request.spec);
    let mut seen = apiserver_files(spec, member, &request.backup_dir)?;
    let FoundManifest::One(manifest) = &seen.manifest else {
        return Ok(seen);
    };
    let mut nodes = identity::reachable(spec, control_plane(spec));
    nodes.push(operator_node());
    let candidates = credential_candidates(
        request.kubeconfig.as_deref(),
        &node,
        &nodes,
        &manifest.settings,
    )?;
    seen.target =
        select_credentials(&spec.hosts, member, &manifest.settings, candidates, &nodes).await;
    seen.ready = match &seen.target {
        None => Err("there is no CA to verify it with".to_owned()),
        Some(target) => {
            match apiserver_access(target, &spec.hosts, &nodes, spec.hosts.request_timeout()) {
                Ok(access) => ensure_ready(&access).await,
                Err(error) => Err(error.to_string()),
            }
        }
    };
    Ok(seen)
}

/// Returns the user that etcd takes this client for: the named one, or else the common name of the
/// client certificate.
fn user_of(access: &ClusterAccess) -> Option<String> {
    if let Some(credentials) = &access.credentials {
        return Some(credentials.user.clone());
    }
    let (certificate, _) = access.tls.as_ref()?.identity.as_ref()?;
    let subject = first_certificate(certificate).ok()?.subject;
    Name::from_der(&subject.der).ok()?.common_name()
}

/// Checks whether an earlier run restarted all apiservers but did not edit the ConfigMap.
async fn kubeadm_lacks_state(
    request: &ClusterRestoreRequest,
    apiservers: &[ObservedApiserver],
    access: &ClusterAccess,
) -> bool {
    if apiservers.is_empty() || apiservers.iter().any(|it| it.ready.is_err()) {
        return false;
    }
    let kubeconfig = request.kubeconfig.as_deref();
    let view = observe_kubernetes(&request.spec, kubeconfig, access.timeout).await;
    view.known()
        .is_some_and(|view| matches!(view.kubeadm_state, Some(Ok(_))))
}

#[cfg(test)]
mod tests {
    use etcdha_model::host::HOST_STATE;

    use super::*;

    #[test]
    fn what_is_set_aside_is_outside_the_manifest_directory() {
        let place = Path::new(HOST_STATE).join("backups").join(SET_ASIDE);
        assert!(!place.starts_with(MANIFEST_DIR));
    }
}
