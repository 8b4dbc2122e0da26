//! What `member add` looks at: the cluster, the hosts that join, the CA. Changes nothing.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::task::JoinSet;

use crate::cluster::{
    self, ClusterAccess, ClusterError, ClusterView, MemberView, verify_consistency,
};
use crate::manifest::{attempt_of, holds_etcd_pod};
use crate::model::{ClusterSpec, EtcdVersion, MemberSpec, Topology};
use crate::node::LocalNode;
use crate::ops::ObserveError;
use crate::ops::host_certificates::{Standard, judge};
use crate::ops::host_identity;
use crate::ops::issuing::load_templates;
use crate::ops::member_ca::{signer, trusted};
use crate::ops::node_files::{
    MANIFEST_DIR, ca_in, etcd_manifest, kinds_for, local_node, pair_in, starter,
};
use crate::pki::inspect::{self, CertificateFacts};
use crate::pki::{CertificateAuthority, Strictness};
use crate::sys::files::{self, FileError};
use crate::sys::http_get::{self, HttpTls};
use crate::sys::systemd;
use crate::sys::tcp::{self, TcpAnswer};
use crate::sys::{at_once, look};

use super::MemberAddRequest;
use super::observed::{CaFileState, Doubt, Observed, ObservedService, ObservedTarget, PortState};
use super::strangers::strangers;

/// How long a host may take to answer or refuse a connection.
const PORT_PATIENCE: Duration = Duration::from_secs(3);

/// What was found, and the CA that goes with it.
#[derive(Debug)]
pub struct Looked {
    /// The facts.
    pub observed: Observed,
    /// The CA that signs, where there is one.
    pub authority: Option<CertificateAuthority>,
    /// How to reach the cluster from now on: through the members that answer, and those to come.
    pub access: ClusterAccess,
}

/// Looks at everything `member add` decides on.
///
/// # Errors
/// Where no member answers, a host is not the one that is meant, or its files can't be read.
pub async fn observe(
    request: &MemberAddRequest,
    access: &ClusterAccess,
    now: Timestamp,
) -> Result<Looked, ObserveError> {
    let spec = &request.spec;
    let view = cluster::observe(access).await?;
    let mut access = access.with_endpoints(view.live_endpoints());
    let consistency = match view.has_quorum {
        true => verify_consistency(&access, &access.endpoints).await,
        // Each read would wait for its time limit, and this is refused anyway.
        false => Err(ClusterError::NotCompared {
            why: "the cluster has no quorum".to_owned(),
        }),
    };
    let clocks = clocks(&view, &access).await;
    let trusted = trusted(&access);
    let templates = load_templates(&spec.pki, Strictness::Lenient)?.value;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let signer = signer(spec, passphrase, &trusted);
    let named = request.names.iter().filter_map(|name| spec.member(name));
    let joins: Vec<_> = named
        .filter(|member| !votes(&view, request, member))
        .collect();
    host_identity::demand_running(spec, joins.iter().copied())?;
    let standard = Standard {
        spec,
        trusted: &trusted,
        now,
        warn_days: 0,
    };
    let ports = join_all(joins.iter().map(|member| ports(spec, member))).await;
    let targets = at_once(joins.into_iter().zip(ports), |(member, ports)| {
        target(request, member, standard, ports)
    });
    let targets = targets.into_iter().collect::<Result<_, _>>()?;
    let joining = request.names.iter().filter_map(|name| spec.member(name));
    access
        .endpoints
        .extend(joining.map(|member| spec.client_url(member)));
    let ca = match &signer {
        Ok(signer) => Ok(signer.authority.subject().to_string()),
        Err(why) => Err(why.clone()),
    };
    let observed = Observed {
        version: lowest_version(&view),
        consistency: consistency.map_err(Doubt::from),
        strangers: strangers(request, &view)?,
        view,
        clocks,
        ca,
        ca_lender: signer.as_ref().ok().and_then(|it| it.lender.clone()),
        templates,
        targets,
    };
    Ok(Looked {
        observed,
        authority: signer.ok().map(|it| it.authority),
        access,
    })
}

/// A member that votes is none to look at: there is nothing to do for it.
fn votes(view: &ClusterView, request: &MemberAddRequest, member: &MemberSpec) -> bool {
    let url = request.spec.peer_url(member);
    let name = member.etcd_name();
    view.voters()
        .any(|voter| voter.info.name == name && voter.info.peer_urls.contains(&url))
}

fn lowest_version(view: &ClusterView) -> Option<EtcdVersion> {
    let versions = view
        .members
        .iter()
        .filter_map(|member| member.status.as_ref().ok());
    versions
        .filter_map(|status| status.version.parse().ok())
        .min()
}

/// Reads each member's clock from the `Date` its HTTP server sends.
async fn clocks(view: &ClusterView, access: &ClusterAccess) -> Vec<(String, i64)> {
    let mut asking = JoinSet::new();
    for member in view.members.iter().filter(|member| member.status.is_ok()) {
        let (member, access) = (member.clone(), access.clone());
        asking.spawn(async move { clock(&member, &access).await });
    }
    asking.join_all().await.into_iter().flatten().collect()
}

async fn clock(member: &MemberView, access: &ClusterAccess) -> Option<(String, i64)> {
    let url = member.info.client_urls.first()?;
    let tls = access.tls.as_ref().map(|tls| HttpTls {
        ca: &tls.ca,
        identity: tls
            .identity
            .as_ref()
            .map(|(certificate, key)| (certificate.as_slice(), key)),
    });
    let answer = http_get::get(&url.0, "/version", tls.as_ref(), access.timeout)
        .await
        .ok()?;
    let ours = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs();
    Some((
        member.info.display_name(),
        answer.date? - i64::try_from(ours).ok()?,
    ))
}

async fn ports(spec: &ClusterSpec, member: &MemberSpec) -> Vec<(u16, PortState)> {
    let state = async |port| (port, port_state(member.address, port).await);
    let (peer, client) = tokio::join!(state(spec.etcd.peer_port), state(spec.etcd.client_port));
    vec![peer, client]
}

fn target(
    request: &MemberAddRequest,
    member: &MemberSpec,
    standard: Standard<'_>,
    ports: Vec<(u16, PortState)>,
) -> Result<ObservedTarget, ObserveError> {
    let spec = &request.spec;
    let node = local_node(member);
    let manifest = node.read(&starter(spec, member))?;
    let mut certificates = Vec::new();
    for kind in kinds_for(member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        certificates.push((kind, judge(standard, &node, member, kind, &paths)?));
    }
    Ok(ObservedTarget {
        name: member.name.clone(),
        data_dir: node.data_dir(&spec.etcd.data_dir)?,
        manifest: manifest.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        service: service(spec, member, &node)?,
        earlier_attempts: earlier_attempts(&node, node.backups(&request.backup_dir))?,
        other_etcd_manifests: other_etcd_manifests(&node)?,
        ports,
        free_bytes: node.free_bytes(&spec.etcd.data_dir)?,
        certificates,
        ca_file: ca_file(&node, request, standard.trusted)?,
    })
}

fn service(
    spec: &ClusterSpec,
    member: &MemberSpec,
    node: &LocalNode,
) -> Result<Option<ObservedService>, FileError> {
    if spec.topology_of(member) == Topology::Stacked {
        return Ok(None);
    }
    let service = &spec.etcd.service;
    let environment = node.read(&service.environment_file)?;
    Ok(Some(ObservedService {
        environment: environment.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        binary_is_there: look::is_file(&node.local(&service.binary)),
        is_managed: service.manage && systemd::obeys(&node.root),
        account: node.account(&service.user)?,
    }))
}

/// Reads the copies of manifests that earlier runs took away or replaced.
fn earlier_attempts(node: &LocalNode, backup_dir: &Path) -> Result<u32, FileError> {
    let file = etcd_manifest();
    let prefix = format!("{}.", file.file_name().unwrap_or_default().display());
    let mut highest = 0;
    for name in files::list(&node.local(backup_dir))? {
        if name.starts_with(&prefix)
            && let Some(text) = node.read(&backup_dir.join(&name))?
        {
            let attempt = attempt_of(&String::from_utf8_lossy(&text)).unwrap_or(1);
            highest = highest.max(attempt);
        }
    }
    Ok(highest)
}

async fn port_state(ip: IpAddr, port: u16) -> PortState {
    match tcp::probe(ip, port, PORT_PATIENCE).await {
        TcpAnswer::Open => PortState::InUse,
        TcpAnswer::Refused => PortState::Free,
        TcpAnswer::Silent(why) => PortState::Unreachable(why),
    }
}

fn other_etcd_manifests(node: &LocalNode) -> Result<Vec<String>, FileError> {
    let directory = Path::new(MANIFEST_DIR);
    let ours = etcd_manifest();
    let mut found = Vec::new();
    for name in node.manifests(directory)? {
        let path = directory.join(&name);
        if path == ours {
            continue;
        }
        let file = node.read(&path)?.unwrap_or_default();
        if holds_etcd_pod(&file) {
            found.push(path.display().to_string());
        }
    }
    Ok(found)
}

fn ca_file(
    node: &LocalNode,
    request: &MemberAddRequest,
    trusted: &[CertificateFacts],
) -> Result<CaFileState, FileError> {
    let path = ca_in(&request.spec.pki.host_dir, &request.spec);
    let Some(bytes) = node.read(&path)? else {
        return Ok(CaFileState::Missing);
    };
    let held = inspect::certificates(&bytes).unwrap_or_default();
    let all_there = trusted
        .iter()
        .all(|ca| held.iter().any(|facts| facts.der == ca.der));
    Ok(match all_there && !held.is_empty() {
        true => CaFileState::Trusted,
        false => CaFileState::Foreign,
    })
}
