//! Plans the removal of what a cluster has put on one host, from what is there.

use std::path::Path;

use etcdha_host::node::DataDirState;
use etcdha_host::{files, stat};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::supervisor::MemberFiles;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{
    ClusterId, MemberId, MemberSpec, PkiLayout, PkiSpec, RefusalId, Role, Topology,
};
use etcdha_plan::{
    Action, CleanFrontend, FileExpectation, KUBELET_CONF, KubeadmReset, RemoveDir, RetireMember,
    Supervisor,
};

use super::ApplyRequest;
use super::newcomers::read_pod;
use crate::frontend::install::{self, InstallRequest};
use crate::frontend::proxy;
use crate::hosts::files::removal;
use crate::hosts::installed::locate_member;
use crate::hosts::kubelet;
use crate::snapshot::schedule::removal_from_leaving;
use crate::{Cluster, ObserveError, Refusal};

/// Removes the snapshot schedule, which would fail from now on. Its snapshots stay.
pub(super) fn schedule(spec: &Cluster, member: &MemberSpec) -> Result<Vec<Action>, ObserveError> {
    if member.is_worker() {
        return Ok(Vec::new());
    }
    Ok(removal_from_leaving(&spec.node(member))?)
}

/// Stops the member and sets its data aside. An external one also loses its unit and certificates.
pub(super) fn etcd(
    request: &ApplyRequest,
    member: &MemberSpec,
) -> Result<Vec<Action>, ObserveError> {
    let (spec, node) = (&request.spec, request.spec.node(member));
    if !member.roles.contains(&Role::Etcd) {
        return Ok(Vec::new());
    }
    let found = locate(request, member)?;
    let service = &spec.etcd.service;
    let manifest = found.pod.as_ref().map(|pod| &pod.path);
    let manifest = manifest
        .map(|path| node.read(path).map(|text| Some((path, text?))))
        .transpose()?;
    let starter = match (manifest.flatten(), found.unit) {
        (Some((path, text)), _) => Supervisor::Manifest {
            path: path.clone(),
            expect: FileExpectation::of(&text),
        },
        (None, Some((name, true))) if stat::exists(node.path(&service.unit))? => {
            Supervisor::Unit { name }
        }
        _ => Supervisor::Nothing,
    };
    let has_data = node.data_dir(&found.data_dir)? != DataDirState::Empty;
    let (id, cluster_id) = found.data_identity.unwrap_or((MemberId(0), ClusterId(0)));
    let mut actions = Vec::from_iter((has_data || starter != Supervisor::Nothing).then(|| {
        Action::RetireMember(RetireMember {
            id,
            cluster_id,
            peer_url: spec.peer_url(member),
            starter,
            data_dir: found.data_dir,
            wal_dir: found.wal_dir,
            deadline_seconds: request.remove.wait_seconds,
        })
    }));
    if spec.topology_of(member) == Topology::External && service.manage {
        if !spec.is_static_pod(member) {
            for path in [&service.environment_file, &service.unit] {
                actions.extend(removal(&node, path)?);
            }
        }
        // With cfssl's names, etcd's certificates have no directory of their own.
        let path = spec.pki.host_dir.join("etcd");
        if spec.pki.layout == PkiLayout::Kubeadm && stat::is_dir(node.path(&path))? {
            actions.push(Action::RemoveDir(RemoveDir { path, whole: true }));
        }
    }
    Ok(actions)
}

/// Returns true if the member's host has data where its etcd really keeps it.
pub(super) fn has_data(request: &ApplyRequest, member: &MemberSpec) -> Result<bool, ObserveError> {
    if !member.roles.contains(&Role::Etcd) {
        return Ok(false);
    }
    let data_dir = locate(request, member)?.data_dir;
    Ok(request.spec.node(member).data_dir(&data_dir)? != DataDirState::Empty)
}

fn locate(request: &ApplyRequest, member: &MemberSpec) -> Result<MemberFiles, ObserveError> {
    let found = locate_member(&request.spec, member, &request.remove.backup_dir)?;
    found.map_err(|why| {
        let what = format!("{}: {why}", member.name);
        Refusal::new(RefusalId::HostUnexpected, what, "move that file away").into()
    })
}

/// Removes the proxies, the front end and Kubernetes. kubeadm comes last: after it, nothing shows
/// that the host was this cluster's.
pub(super) fn node(
    spec: &Cluster,
    member: &MemberSpec,
    usual_certificates_dir: &Path,
) -> Result<Vec<Action>, ObserveError> {
    let node = spec.node(member);
    let apiserver = read_pod(&node, Component::Apiserver).ok();
    let mounted = apiserver.and_then(|(pod, _)| pod.certificates_dir());
    // A worker's only certificate has a fixed place. With cfssl's names, the usual one is etcd's.
    let fallback = if member.is_worker() || spec.pki.layout == PkiLayout::Cfssl {
        Path::new(PkiSpec::KUBEADM_DIR)
    } else {
        usual_certificates_dir
    };
    let certificates_dir = mounted.as_deref().unwrap_or(fallback);
    let mut actions = proxy::plan_removal(&node)?;
    let request = InstallRequest {
        spec: spec.with_spec(etcdha_model::ClusterSpec {
            members: vec![member.clone()],
            ..spec.spec.clone()
        }),
        nodes: Vec::new(),
        kind: None,
        default_kind: None,
        image: None,
        binary: None,
    };
    let has_frontend = !install::plan_removal(&request, &install::observe(&request)?)?.is_empty();
    actions.extend(has_frontend.then_some(Action::CleanFrontend(CleanFrontend {})));
    let has_kubernetes = stat::exists(node.path(KUBELET_CONF))?
        || !node.manifests(Path::new(MANIFEST_DIR))?.is_empty()
        || files::list(node.path(certificates_dir))?
            .iter()
            .any(|name| name != "etcd")
        || (spec.topology == Topology::Stacked
            && stat::exists(node.path(certificates_dir).join("etcd"))?);
    actions.extend(kubelet::drop_in_removals(&node)?);
    if has_kubernetes {
        actions.push(Action::KubeadmReset(KubeadmReset {
            certificates_dir: certificates_dir.to_owned(),
            cri_socket: kubelet::observe(&node)?.cri_socket().map(str::to_owned),
        }));
    }
    Ok(actions)
}

#[cfg(test)]
mod tests {
    use etcdha_model::ClusterSpec;

    use super::*;

    /// Returns the certificate directory that `kubeadm reset` is given for a host with these files,
    /// in a cluster whose usual one is `/srv/usual`.
    fn certificates_dir(roles: &str, contents: &[(&str, &str)]) -> String {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [&[(KUBELET_CONF, "")], contents].concat() {
            let path = root.path().join(path.trim_start_matches('/'));
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o600).unwrap();
        }
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.30}}\n\
             members:\n- {{name: m1, address: 10.0.0.11}}\n\
             - {{name: n2, address: 10.0.0.12, root: {}{roles}}}\n",
            root.path().display()
        );
        let spec: Cluster = ClusterSpec::parse(&text).unwrap().spec.into();
        let actions = node(&spec, &spec.members[1], Path::new("/srv/usual")).unwrap();
        let Some(Action::KubeadmReset(reset)) = actions.last() else {
            panic!("{actions:?}");
        };
        reset.certificates_dir.display().to_string()
    }

    #[test]
    fn a_node_is_reset_with_the_certificate_directory_that_it_has() {
        let stock = include_str!("../../../../tests/data/control-plane/kube-apiserver.yaml");
        let moved = stock.replace(PkiSpec::KUBEADM_DIR, "/etc/kubernetes/ssl");
        let manifest = Component::Apiserver.manifest();
        assert_eq!(
            certificates_dir("", &[(&manifest, &moved)]),
            "/etc/kubernetes/ssl"
        );
        assert_eq!(certificates_dir("", &[]), "/srv/usual");
        assert_eq!(
            certificates_dir(", roles: [worker]", &[]),
            PkiSpec::KUBEADM_DIR
        );
    }
}
