//! Collects the facts about the hosts that are to join, and about the CA that signs for them.

pub(crate) mod inherit;
mod links;
mod outdated_files;
mod shared_files;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcdha_clients::etcd::{ClusterAccess, verify_consistency};
use etcdha_host::files::{self, FileError};
use etcdha_host::http::request::HttpTls;
use etcdha_host::node::Node;
use etcdha_host::{Hosts, http, parallel_map, probe, systemd, tcp};
use etcdha_inventory::joining::{
    CaFileState, CaKeyCopies, ConsistencyError, Joining, JoiningHost, JoiningService, PortState,
};
use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::{CaCopy, Inventory, MANIFEST_DIR, PairState, PeerCa};
use etcdha_manifest::{EtcdService, attempt_of, holds_etcd_pod};
use etcdha_model::etcd::{ClusterError, ClusterView, MemberView};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{FileText, MemberSpec};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::{CertificateAuthority, Strictness, kinds_of};
use etcdha_planner::commands::add::newcomers;
use etcdha_planner::member_files::{ca_in, etcd_manifest, pair_in, supervisor_file};
use futures_util::future::join_all;
use tokio::task::JoinSet;

use self::shared_files::SharedFiles;
use crate::certs::issuing::load_templates;
use crate::certs::names_in_use::own_subject;
use crate::certs::on_host::{PairCriteria, check_pair};
use crate::certs::peer_ca;
use crate::certs::signer::{signer, trusted, use_renewed_cas};
use crate::hosts::{etcd_service, identity};
use crate::node::cgroups;
use crate::request::MemberAddRequest;
use crate::{Cluster, ObserveError, new_host};

/// How long a host may take to answer or refuse a connection.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Collects the facts for the members that `predicted` lacks. Returns the CA that signs, too.
///
/// `access` has the members that serve already. It gets the CAs that they trust by now.
///
/// # Errors
/// A host is not the intended one, or its files can't be read.
pub(crate) async fn observe(
    request: &MemberAddRequest,
    predicted: &Inventory,
    view: &ClusterView,
    access: &mut ClusterAccess,
) -> Result<(Joining, Option<CertificateAuthority>), ObserveError> {
    let spec = &request.spec;
    let consistency = if view.has_quorum {
        verify_consistency(access, &access.endpoints).await
    } else {
        // Without a quorum each read would time out, and the plan is refused anyway.
        Err(ClusterError::NotCompared {
            why: "the cluster has no quorum".to_owned(),
        })
    };
    let configs = predicted.configs_of_listed_members();
    let reachable = configs.iter().filter(|config| config.is_reachable);
    let running: Vec<_> = reachable
        .filter_map(|config| spec.member(&config.node))
        .collect();
    if let Some(peer) = running.first() {
        use_renewed_cas(spec, peer, access)?;
    }
    let trusted = trusted(access);
    let templates = load_templates(&spec.pki, Strictness::Lenient)?.value;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let signer = signer(spec, passphrase, &trusted);
    let new_members = newcomers(request, spec, view);
    identity::ensure_running(spec, new_members.iter().copied())?;
    cgroups::ensure_same_drivers(spec, &new_members)?;
    let clocks = clocks(spec, view, access, &new_members).await?;
    let standard = PairCriteria {
        spec,
        trusted: &trusted,
        now: predicted.collected_at,
        warn_days: 0,
    };
    let model = running.first().copied().filter(|_| !new_members.is_empty());
    let peer_ca = peer_ca::with_key(spec, model, &trusted, passphrase)?;
    let hosts = hosts(request, &running, &new_members, standard, peer_ca.as_ref()).await?;
    // The cluster file may have an outdated address of a member that runs.
    let is_current = |member: &&MemberSpec| {
        MatchBy::PeerUrlAndName
            .find(spec, member, view.voters())
            .is_some()
    };
    let current: Vec<_> = running.into_iter().filter(is_current).collect();
    let mut ca_key = crate::certs::key_copies::observe(spec);
    if let Some(CaKeyCopies { holders, path, .. }) = &mut ca_key {
        let loses_key = |host: &&JoiningHost| host.outdated_files.iter().any(|it| it.path == *path);
        holders.retain(|name| hosts.iter().filter(loses_key).all(|it| it.name != *name));
    }
    let joining = Joining {
        ca_key,
        links: links::observe(spec, &current, &new_members)?,
        consistency: consistency.map_err(ConsistencyError::from),
        clocks,
        ca: signer
            .as_ref()
            .map(|signer| signer.authority.subject().to_string())
            .map_err(Clone::clone),
        ca_fallback_node: signer
            .as_ref()
            .ok()
            .and_then(|signer| signer.fallback_node.clone()),
        peer_ca,
        templates,
        hosts,
    };
    Ok((joining, signer.ok().map(|signer| signer.authority)))
}

async fn hosts(
    request: &MemberAddRequest,
    running: &[&MemberSpec],
    new: &[&MemberSpec],
    standard: PairCriteria<'_>,
    peer_ca: Option<&PeerCa>,
) -> Result<Vec<JoiningHost>, ObserveError> {
    let spec = &request.spec;
    let model = inherit::model(spec, running)?;
    let shared = running
        .first()
        .filter(|_| !new.is_empty())
        .map(|peer| SharedFiles::of_member(spec, peer));
    let shared = shared.transpose()?.flatten();
    let ports = join_all(new.iter().map(|member| ports(spec, member))).await;
    let targets = parallel_map(new.iter().zip(ports), |(member, ports)| {
        let service = service(request, member, model.as_ref())?;
        target(
            request,
            member,
            standard,
            peer_ca,
            ports,
            service,
            shared.as_ref(),
        )
    });
    targets.into_iter().collect()
}

/// The seconds by which a new host's clock is certainly ahead, if programs can be run there.
fn host_clock(spec: &Cluster, member: &MemberSpec) -> Result<Option<(String, i64)>, FileError> {
    let host = spec.host(member);
    let clock = host.can_run().then(|| probe::clock(&host)).transpose()?;
    Ok(clock.map(|clock| {
        let uncertainty = i64::try_from(clock.uncertainty.as_millis()).unwrap_or(i64::MAX);
        let certain = clock
            .ahead
            .saturating_abs()
            .saturating_sub(uncertainty)
            .max(0);
        (
            member.name.to_string(),
            certain * clock.ahead.signum() / 1000,
        )
    }))
}

/// Reads the clocks of the new hosts, and each member's from the `Date` that its HTTP server sends.
async fn clocks(
    spec: &Cluster,
    view: &ClusterView,
    access: &ClusterAccess,
    new: &[&MemberSpec],
) -> Result<Vec<(String, i64)>, FileError> {
    let mut requests = JoinSet::new();
    for member in view.members.iter().filter(|member| member.status.is_ok()) {
        let member = member.clone();
        let access = access.clone();
        requests.spawn(async move { clock(&member, &access).await });
    }
    let mut clocks = requests.join_all().await;
    for clock in parallel_map(new, |member| host_clock(spec, member)) {
        clocks.push(clock?);
    }
    Ok(clocks.into_iter().flatten().collect())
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
    let response = http::request::get(
        &access.hosts,
        &url.0,
        "/version",
        tls.as_ref(),
        access.timeout,
    )
    .await
    .ok()?;
    let ours = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs();
    Some((
        member.info.display_name(),
        response.date? - i64::try_from(ours).ok()?,
    ))
}

async fn ports(spec: &Cluster, member: &MemberSpec) -> Vec<(u16, PortState)> {
    let state = async |port| (port, port_state(&spec.hosts, member.address, port).await);
    let (peer, client) = tokio::join!(state(spec.etcd.peer_port), state(spec.etcd.client_port));
    vec![peer, client]
}

fn target(
    request: &MemberAddRequest,
    member: &MemberSpec,
    standard: PairCriteria<'_>,
    peer_ca: Option<&PeerCa>,
    ports: Vec<(u16, PortState)>,
    service: Option<JoiningService>,
    shared: Option<&SharedFiles>,
) -> Result<JoiningHost, ObserveError> {
    let spec = &request.spec;
    let node = spec.node(member);
    let manifest = node.read(&supervisor_file(spec, member))?;
    let outdated_files = outdated_files::find(spec, member, standard.trusted)?;
    let is_outdated = |path: &Path| outdated_files.iter().any(|it| it.path == path);
    let mut certificates = Vec::new();
    let mut subjects = Vec::new();
    for kind in kinds_of(spec, member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        if is_outdated(&paths.cert) {
            certificates.push((kind, PairState::Missing));
            continue;
        }
        let trusted = PeerCa::trusted_for(peer_ca, kind, standard.trusted);
        let state = check_pair(
            PairCriteria {
                trusted,
                ..standard
            },
            &node,
            member,
            kind,
            &paths,
        )?;
        if matches!(state, PairState::Invalid(_)) {
            let file = node.read(&paths.cert)?.unwrap_or_default();
            let subject = own_subject(spec, member, &file, trusted);
            subjects.extend(subject.map(|subject| (kind, subject)));
        }
        certificates.push((kind, state));
    }
    let inherited = service
        .as_ref()
        .and_then(|inherited| inherited.inherited.as_ref());
    if let Some(shared) = shared.filter(|_| inherited.is_none()) {
        shared.ensure_declared(&member.name)?;
    }
    let data_path = inherited
        .map_or(spec.data_dir(&member.name), |inherited| &inherited.data_dir)
        .to_owned();
    Ok(JoiningHost {
        name: member.name.clone(),
        data_dir: node.data_dir(&data_path)?,
        resolved_data_dir: node.follow(&data_path)?,
        manifest: manifest.map(String::from_utf8_lossy_owned),
        service,
        is_kubelet_down: spec.is_static_pod(member)
            && systemd::is_controllable(&node.host)?
            && !systemd::is_active(&node.host, "kubelet")?,
        earlier_attempts: earlier_attempts(&node, node.backups(&request.backup_dir))?,
        other_etcd_manifests: other_etcd_manifests(&node)?,
        ports,
        free_bytes: node.free_bytes(&data_path)?,
        certificates,
        subjects,
        ca_file: if outdated_files.is_empty() {
            ca_file(&node, request, standard.trusted)?
        } else {
            CaFileState::Missing
        },
        outdated_files,
        shared_files: shared.map_or(Ok(Vec::new()), |shared| shared.due_on(&node))?,
        peer_ca_file: match peer_ca {
            Some(ca) => peer_ca::installation(ca, &node)??,
            None => None,
        },
    })
}

fn service(
    request: &MemberAddRequest,
    member: &MemberSpec,
    model: Option<&(&MemberSpec, EtcdService)>,
) -> Result<Option<JoiningService>, FileError> {
    let spec = &request.spec;
    if spec.is_static_pod(member) {
        return Ok(None);
    }
    let node = spec.node(member);
    let service = &spec.etcd.service;
    let environment = node.read(&service.environment_file)?;
    let inherited = inherit::inherited(spec, member, model)?;
    let program = match &inherited {
        Some(inherited) => inherited.etcd.program().map(PathBuf::from),
        None => Some(service.binary.clone()),
    };
    let host = new_host::observe(&node, service, request.program.as_ref())?;
    Ok(Some(JoiningService {
        release: host
            .installs
            .or_else(|| etcd_service::release(&node, &program?)),
        environment: environment.map(FileText::from),
        binary_exists: host.has_binary,
        is_managed: service.manage && systemd::is_controllable(&node.host)?,
        account: host.account,
        preparations: host.preparations,
        inherited,
    }))
}

/// The highest attempt number in the backups of manifests that earlier runs removed or replaced.
fn earlier_attempts(node: &Node, backup_dir: &Path) -> Result<u32, FileError> {
    let file = etcd_manifest();
    let prefix = format!("{}.", file.file_name().unwrap_or_default().display());
    let mut highest = 0;
    for name in files::list(node.path(backup_dir))? {
        if name.starts_with(&prefix)
            && let Some(text) = node.read(&backup_dir.join(&name))?
        {
            let attempt = attempt_of(&String::from_utf8_lossy(&text)).unwrap_or(1);
            highest = highest.max(attempt);
        }
    }
    Ok(highest)
}

async fn port_state(hosts: &Hosts, ip: IpAddr, port: u16) -> PortState {
    match tcp::probe(hosts, ip, port, PORT_TIMEOUT).await {
        TcpProbeResult::Open => PortState::InUse,
        TcpProbeResult::Refused => PortState::Free,
        TcpProbeResult::NoResponse(why) => PortState::Unreachable(why),
    }
}

fn other_etcd_manifests(node: &Node) -> Result<Vec<String>, FileError> {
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
    node: &Node,
    request: &MemberAddRequest,
    trusted: &[CertificateFacts],
) -> Result<CaFileState, FileError> {
    if !request.spec.etcd.has_tls() {
        return Ok(CaFileState::Trusted);
    }
    let path = ca_in(&request.spec.pki.host_dir, &request.spec);
    let Some(bytes) = node.read(&path)? else {
        return Ok(CaFileState::Missing);
    };
    let held = inspect::certificates(&bytes).unwrap_or_default();
    Ok(match CaCopy::of(&held, trusted) {
        CaCopy::Current => CaFileState::Trusted,
        CaCopy::Outdated | CaCopy::Incomplete | CaCopy::Foreign => CaFileState::Foreign,
    })
}
