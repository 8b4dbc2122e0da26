//! Finds the members whose addresses are gone, and the files that name those. Read-only.

use std::path::{Path, PathBuf};

use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_host::files::FileError;
use etcdha_host::node::{Node, service_file};
use etcdha_host::{probe, systemd, tcp};
use etcdha_inventory::lost_address::{LostAddress, MARKER, Move, NodeFiles};
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::etcd::{ClusterError, Rejection};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{Host, MemberId, MemberSpec, RefusalId};
use etcdha_pki::CertificateAuthority;
use etcdha_planner::commands::update::no_ca;
use etcdha_planner::frontend_files::{CONFIG_DIR, CONFIG_FILE};
use etcdha_planner::guards::next_start::ensure_restart_keeps_members;

use super::certificates;
use crate::certs::signer::{signer, trusted};
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::files::kubeconfig_server;
use crate::hosts::identity;
use crate::request::MemberUpdateRequest;
use crate::{Cluster, ObserveError, Refusal, certs};

const KUBECONFIGS: [&str; 5] = [
    "admin",
    "super-admin",
    "controller-manager",
    "scheduler",
    "kubelet",
];

/// Names of hosts, and the places of the kubelet's `--node-ip`.
const SETTINGS: [&str; 4] = [
    "/etc/hosts",
    "/var/lib/kubelet/kubeadm-flags.env",
    "/etc/default/kubelet",
    "/etc/sysconfig/kubelet",
];

/// Returns `None` unless the old address of `member` is gone. Other members whose addresses are gone
/// move with it, because there may be no quorum without them. The CA is returned if it can sign.
pub async fn observe(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    access: &ClusterAccess,
) -> Result<Option<(LostAddress, Option<CertificateAuthority>)>, ObserveError> {
    let spec = &request.spec;
    // While the old address may be there, the other workflow checks the host by both addresses.
    match (
        find_move(spec, member, access).await,
        identity::ensure_running(spec, [member]),
    ) {
        (Ok(None), _) | (Err(_), Err(_)) => return Ok(None),
        (Ok(Some(_)), identity) => identity?,
        (Err(error), Ok(())) => return Err(error),
    }
    let view = match etcd::observe(access).await {
        Err(error) if error.rejection().is_some_and(Rejection::is_about_user) => {
            return Err(error.into());
        }
        Err(ClusterError::NoEndpointAnswers { .. }) => None,
        view => Some(view?),
    };
    let signer = signer(
        spec,
        request.passphrase.as_deref().map(String::as_str),
        &trusted(access),
    );
    let mut found = LostAddress {
        moves: Vec::new(),
        has_unmoved: false,
        nodes: Vec::new(),
        unreachable: Vec::new(),
        view,
    };
    let reachable = identity::reachable(spec, &spec.members);
    for member in &spec.members {
        let has_etcd = spec.etcd_members().any(|other| other.name == member.name);
        let Some(node) = reachable.iter().find(|node| node.name == member.name) else {
            found.unreachable.push(member.name.clone());
            continue;
        };
        let files = node_files(node, member)?;
        if has_etcd && let Some(mut moved) = find_move(spec, member, access).await? {
            moved.certificates = certificates::needed(spec, member, access, signer.as_ref().ok())?;
            if let (Err(why), [_, ..]) = (&signer, &moved.certificates[..]) {
                return Err(no_ca(member, why).into());
            }
            if files.apiserver.is_some() {
                moved.certificates.extend(certs::servers::with_host(
                    spec,
                    member,
                    &Host::Ip(member.address),
                )?);
            }
            found.moves.push(moved);
        } else if has_etcd {
            found.has_unmoved |= read_setup(spec, member, node)?
                .map_or(Ok(None), |setup| member_id(spec, node, &setup))?
                .is_some();
        }
        found.nodes.push(files);
    }
    Ok(Some((found, signer.ok().map(|signer| signer.authority))))
}

async fn find_move(
    spec: &Cluster,
    member: &MemberSpec,
    access: &ClusterAccess,
) -> Result<Option<Move>, ObserveError> {
    let node = spec.node(member);
    let name = &member.name;
    let Some(setup) = read_setup(spec, member, &node)? else {
        return Ok(None);
    };
    let has = async |address| {
        if node.host.can_run() {
            return probe::can_listen(&node.host, address);
        }
        let found = tcp::probe(&spec.hosts, address, spec.etcd.peer_port, access.timeout).await;
        Ok(!matches!(found, TcpProbeResult::NoResponse(_)))
    };
    let addresses = setup.peer_addresses();
    let old = if addresses.contains(&member.address) {
        service_file(&node, Path::new(MARKER))?.and_then(|marker| marker.text.trim().parse().ok())
    } else {
        addresses
            .into_iter()
            .find(|address| address.is_ipv4() == member.address.is_ipv4())
    };
    let Some((old, id)) = old.zip(member_id(spec, &node, &setup)?) else {
        return Ok(None);
    };
    if has(old).await? {
        return Ok(None);
    }
    if !has(member.address).await? {
        let what = format!("{name} has neither {old} nor {}", member.address);
        let fix = format!(
            "write its present address into the cluster file: ip address on {name} shows it"
        );
        return Err(Refusal::new(RefusalId::HostUnreachable, what, fix).into());
    }
    if spec.etcd_members().count() > 1 {
        ensure_restart_keeps_members(name, &setup, &FlagChanges::new())?;
    }
    let files = match &setup.service {
        Some(service) => service.files().cloned().collect(),
        None => Vec::from_iter(service_file(&node, &setup.path)?),
    };
    Ok(Some(Move {
        member: member.clone(),
        service: setup.service,
        certificates: Vec::new(),
        old,
        id,
        files,
    }))
}

fn member_id(
    spec: &Cluster,
    node: &Node,
    setup: &EtcdSetup,
) -> Result<Option<MemberId>, FileError> {
    Ok(node
        .log_identity(&setup.log_dir(spec, &node.name))?
        .map(|(id, _)| id))
}

fn node_files(node: &Node, member: &MemberSpec) -> Result<NodeFiles, FileError> {
    let read_all = |paths: Vec<PathBuf>| {
        paths
            .iter()
            .filter_map(|path| service_file(node, path).transpose())
            .collect::<Result<Vec<_>, _>>()
    };
    let manifest = |name| Path::new(MANIFEST_DIR).join(format!("kube-{name}.yaml"));
    let mut settings = SETTINGS.map(PathBuf::from).to_vec();
    settings.push(Path::new(CONFIG_DIR).join(CONFIG_FILE));
    let mut kubeconfigs = Vec::new();
    for path in KUBECONFIGS.map(|name| format!("/etc/kubernetes/{name}.conf")) {
        let server = kubeconfig_server(node, &path)?.and_then(Result::ok);
        kubeconfigs.extend(server.map(|server| (path.into(), server)));
    }
    Ok(NodeFiles {
        member: member.clone(),
        has_systemd: systemd::is_controllable(&node.host)?,
        can_run: node.host.can_run(),
        settings: read_all(settings)?,
        kubeconfigs,
        apiserver: service_file(node, &manifest("apiserver"))?,
        controllers: read_all(["controller-manager", "scheduler"].map(manifest).to_vec())?,
    })
}
