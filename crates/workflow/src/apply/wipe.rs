//! Reads what a cluster has put on one host, so that the planner can remove it.

use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_inventory::nodes::is_node;
use etcdha_inventory::wiping::{HostToWipe, MemberToWipe, NodeToWipe};
use etcdha_inventory::{InstalledMember, MANIFEST_DIR};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::host::DataDirState;
use etcdha_model::{MemberSpec, PkiLayout, PkiSpec, Role, Topology};
use etcdha_planner::commands::apply::wipe::{self, unclear_member};
use etcdha_planner::commands::frontend::install::{InstallRequest, plan_removal};
use etcdha_planner::commands::frontend::proxy::removal as proxy_removal;
use etcdha_planner::commands::schedule::removal_from_leaving;
use etcdha_steps::{FileExpectation, KUBELET_CONF, Plan, Supervisor};

use super::ApplyRequest;
use crate::certs::last_copies::{last_copies, staying_hosts};
use crate::collect::pods::read_component;
use crate::frontend::{install, proxy};
use crate::hosts::files::removal;
use crate::hosts::installed::locate_member;
use crate::hosts::{identity, kubelet};
use crate::member::departure;
use crate::snapshot::schedule::find_installed;
use crate::{Cluster, ObserveError};

/// Reads a host. It `has_member` unless its member leaves the cluster by `member remove`. The `leaving`
/// hosts are wiped, too, so their copies of a key do not count.
pub(super) fn observe(
    request: &ApplyRequest,
    entry: &MemberSpec,
    has_member: bool,
    certificates_dir: &Path,
    leaving: &[MemberSpec],
) -> Result<HostToWipe, ObserveError> {
    let spec = &request.spec;
    let mut host = HostToWipe::default();
    if !entry.is_worker() {
        host.job_removals = removal_from_leaving(&find_installed(&spec.node(entry))?);
    }
    if has_member {
        host.member = member(request, entry)?;
    }
    let staying = staying_hosts(spec, entry, leaving);
    let backup_dir = &request.remove.backup_dir;
    departure::add_other_secrets(&mut host, &spec.node(entry), &staying, backup_dir)?;
    if is_node(entry) {
        host.node = Some(node(spec, entry, certificates_dir)?);
    }
    let actions = wipe::plan(spec, entry, &host, 0);
    let directories = actions
        .iter()
        .filter_map(|action| wipe::deleted_keys(spec, action));
    host.last_copies = last_copies(spec, entry, leaving, directories)?;
    Ok(host)
}

/// Reads an absent host that has only run etcd. Returns `None` if it can't be reached, or if its
/// address has gone to a member.
pub(super) fn departed(
    request: &ApplyRequest,
    entry: &MemberSpec,
) -> Result<Option<HostToWipe>, ObserveError> {
    let spec = super::absent::with_member(&request.spec, entry);
    let is_reused = request
        .spec
        .members
        .iter()
        .any(|it| it.address == entry.address);
    if is_reused || identity::ensure(&spec, [entry]).is_err() {
        return Ok(None);
    }
    let backup_dir = &request.remove.backup_dir;
    Ok(Some(departure::of_former_member(
        &spec,
        entry,
        &[],
        backup_dir,
    )?))
}

/// Reads the member where its etcd really keeps its data.
pub(super) fn member(
    request: &ApplyRequest,
    member: &MemberSpec,
) -> Result<Option<MemberToWipe>, ObserveError> {
    let (spec, node) = (&request.spec, request.spec.node(member));
    if !member.roles.contains(&Role::Etcd) {
        return Ok(None);
    }
    let found = locate_member(spec, member, &request.remove.backup_dir)?;
    let found = found.map_err(|why| unclear_member(&member.name, &why))?;
    let service = &spec.etcd.service;
    let manifest = found.pod.as_ref().map(|pod| &pod.path);
    let manifest = manifest
        .map(|path| node.read(path).map(|text| Some((path, text?))))
        .transpose()?;
    let supervisor = match (manifest.flatten(), found.unit) {
        (Some((path, text)), _) => Supervisor::Manifest {
            path: path.clone(),
            expect: FileExpectation::of(&text),
        },
        (None, Some((name, true))) if stat::exists(node.path(&service.unit))? => {
            Supervisor::Unit { name }
        }
        _ => Supervisor::Nothing,
    };
    let mut service_removals = Vec::new();
    for path in [&service.environment_file, &service.unit] {
        service_removals.extend(removal(&node, path)?);
    }
    let certificates_dir = spec.pki.host_dir.join("etcd");
    Ok(Some(MemberToWipe {
        installed: InstalledMember {
            supervisor,
            unmanaged_unit: None,
            has_data: node.data_dir(&found.data_dir)? != DataDirState::Empty,
            data_dir: found.data_dir,
            wal_dir: found.wal_dir,
            data_identity: found.data_identity,
        },
        service_removals,
        certificates_dir: stat::is_dir(node.path(&certificates_dir))?.then_some(certificates_dir),
    }))
}

/// Plans the removal of a host's front end. The plan is empty if it has none.
pub(super) fn front_end_removal(spec: &Cluster, member: &MemberSpec) -> Result<Plan, ObserveError> {
    let alone = spec.with_spec(etcdha_model::ClusterSpec {
        members: vec![member.clone()],
        ..spec.spec.clone()
    });
    let request = InstallRequest::new(&alone);
    Ok(plan_removal(
        &request,
        &install::observe(&alone, &request)?,
    )?)
}

/// Reads the proxies, the front end and Kubernetes.
fn node(
    spec: &Cluster,
    member: &MemberSpec,
    usual_certificates_dir: &Path,
) -> Result<NodeToWipe, ObserveError> {
    let node = spec.node(member);
    let apiserver = read_component(&node, Component::Apiserver).ok();
    let mounted = apiserver.and_then(|(pod, _)| pod.certificates_dir());
    // A worker's only certificate has a fixed place. With cfssl's names, the usual one is etcd's.
    let fallback = if member.is_worker() || spec.pki.layout == PkiLayout::Cfssl {
        Path::new(PkiSpec::KUBEADM_DIR)
    } else {
        usual_certificates_dir
    };
    let certificates_dir = mounted.as_deref().unwrap_or(fallback);
    let has_front_end = !front_end_removal(spec, member)?.is_empty();
    let has_kubernetes = stat::exists(node.path(KUBELET_CONF))?
        || !node.manifests(Path::new(MANIFEST_DIR))?.is_empty()
        || files::list(node.path(certificates_dir))?
            .iter()
            .any(|name| name != "etcd")
        || (spec.topology == Topology::Stacked
            && stat::exists(node.path(certificates_dir).join("etcd"))?);
    Ok(NodeToWipe {
        proxy_removals: proxy_removal(&proxy::installed(&node)?),
        has_front_end,
        drop_in_removals: kubelet::drop_in_removals(&node)?,
        has_kubernetes,
        certificates_dir: certificates_dir.to_owned(),
        cri_socket: kubelet::observe(&node)?.cri_socket().map(str::to_owned),
    })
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
        let found = node(&spec, &spec.members[1], Path::new("/srv/usual")).unwrap();
        assert!(found.has_kubernetes);
        found.certificates_dir.display().to_string()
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
