//! Collects the facts for `member add`: the cluster, the joining hosts and the CA. Read-only.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcdha_clients::etcd::{
    self, ClusterAccess, ClusterError, ClusterView, MemberView, verify_consistency,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::http::request::HttpTls;
use etcdha_host::node::Node;
use etcdha_host::tcp::{self, TcpProbeResult};
use etcdha_host::{Hosts, http, parallel_map, probe, stat, systemd};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::matching::MatchBy;
use etcdha_manifest::{EtcdService, attempt_of, holds_etcd_pod};
use etcdha_model::{EtcdVersion, MemberSpec, file_text};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::{CertificateAuthority, Strictness};
use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::task::JoinSet;

use super::bootstrap_state::{await_interrupted_restart, surroundings};
use super::foreign_members::foreign_members;
use super::links::Links;
use super::observed::{
    CaFileState, ConsistencyError, Observed, ObservedService, ObservedTarget, PortState,
};
use super::{MemberAddRequest, inherit};
use crate::certs::ca_copy::CaCopy;
use crate::certs::issuing::load_templates;
use crate::certs::names_in_use::own_subject;
use crate::certs::on_host::{PairCriteria, PairState, check_pair};
use crate::certs::peer_ca::PeerCa;
use crate::certs::signer::{signer, trusted, use_renewed_cas};
use crate::collect::next_start::observe_next_starts;
use crate::member::expected::Expected;
use crate::node::files::{ca_in, etcd_manifest, kinds_of, pair_in, supervisor_file};
use crate::{Cluster, ObserveError, node};

/// How long a host may take to answer or refuse a connection.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The facts, with the CA and the cluster access needed to apply the plan.
#[derive(Debug)]
pub struct AddObservation {
    /// The facts.
    pub observed: Observed,
    /// The signing CA, if there is one.
    pub authority: Option<CertificateAuthority>,
    /// Access for the rest of the run: the members that respond, and those that will join.
    pub access: ClusterAccess,
}

/// Collects all facts that `member add` needs, as they will be after the `expected` changes.
///
/// # Errors
/// No member responds, a host is not the intended one, or its files can't be read.
pub(crate) async fn observe(
    request: &MemberAddRequest,
    access: &ClusterAccess,
    expected: &Expected,
    now: Timestamp,
) -> Result<AddObservation, ObserveError> {
    let spec = &request.spec;
    await_interrupted_restart(request, access).await;
    let view = match &expected.view {
        Some(view) if view.foreign().next().is_some() => {
            return Err(view.several_clusters(access).into());
        }
        Some(view) => view.clone(),
        None => etcd::observe_settled(access).await?,
    };
    let mut access = access.with_endpoints(expected.live_endpoints(spec, &view));
    let consistency = if view.has_quorum {
        verify_consistency(&access, &access.endpoints).await
    } else {
        // Without a quorum each read would time out, and the plan is refused anyway.
        Err(ClusterError::NotCompared {
            why: "the cluster has no quorum".to_owned(),
        })
    };
    let mut configs = observe_next_starts(spec, &view, &request.backup_dir);
    configs.retain(|config| !expected.joining.contains(&config.node));
    let reachable = configs.iter().filter(|it| it.is_reachable);
    let running: Vec<_> = reachable.filter_map(|it| spec.member(&it.node)).collect();
    if let Some(peer) = running.first() {
        use_renewed_cas(spec, peer, &mut access)?;
    }
    let trusted = trusted(&access);
    let templates = load_templates(&spec.pki, Strictness::Lenient)?.value;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let signer = signer(spec, passphrase, &trusted);
    let named = request.names.iter().filter_map(|name| spec.member(name));
    let new_members: Vec<_> = named
        .filter(|member| !is_voter(&view, request, member))
        .collect();
    node::identity::ensure_running(spec, new_members.iter().copied())?;
    node::cgroups::ensure_same_drivers(spec, &new_members)?;
    let clocks = clocks(spec, &view, &access, &new_members).await?;
    let standard = PairCriteria {
        spec,
        trusted: &trusted,
        now,
        warn_days: 0,
    };
    let model = running.first().copied().filter(|_| !new_members.is_empty());
    let peer_ca = PeerCa::with_key(spec, model, &trusted, passphrase)?;
    let members = (&running[..], &new_members[..]);
    let targets = targets(request, members, standard, peer_ca.as_ref(), expected).await?;
    let joining = request.names.iter().filter_map(|name| spec.member(name));
    access
        .endpoints
        .extend(joining.map(|member| spec.client_url(member)));
    let mut foreign_members = foreign_members(request, &view)?;
    foreign_members.retain(|(name, _)| !expected.retired.contains_key(name.as_str()));
    // The cluster file may have an outdated address of a member that runs.
    let is_current = |it: &&MemberSpec| is_voter(&view, request, it);
    let current: Vec<_> = running.into_iter().filter(is_current).collect();
    let observed = Observed {
        links: Links::observe(spec, &current, &new_members)?,
        version: lowest_version(&view),
        consistency: consistency.map_err(ConsistencyError::from),
        foreign_members,
        surroundings: surroundings(request, &configs, expected, access.timeout)?,
        configs,
        view,
        clocks,
        ca: signer
            .as_ref()
            .map(|signer| signer.authority.subject().to_string())
            .map_err(Clone::clone),
        ca_fallback_node: signer.as_ref().ok().and_then(|it| it.fallback_node.clone()),
        peer_ca,
        templates,
        targets,
    };
    Ok(AddObservation {
        observed,
        authority: signer.ok().map(|it| it.authority),
        access,
    })
}

async fn targets(
    request: &MemberAddRequest,
    (running, new): (&[&MemberSpec], &[&MemberSpec]),
    standard: PairCriteria<'_>,
    peer_ca: Option<&PeerCa>,
    expected: &Expected,
) -> Result<Vec<ObservedTarget>, ObserveError> {
    let spec = &request.spec;
    let model = inherit::model(spec, running)?;
    let ports = join_all(new.iter().map(|member| ports(spec, member))).await;
    let targets = parallel_map(new.iter().zip(ports), |(member, ports)| {
        let service = service(spec, member, model.as_ref())?;
        let mut target = target(request, member, standard, peer_ca, ports, service)?;
        if let Some(retire) = expected.retired.get(member.name.as_str()) {
            let data_dir = spec.node(member).follow(target.data_path(spec))?;
            target.expect_retired(retire, &data_dir);
        }
        if let Some(facts) = &expected.control_plane {
            target.is_kubelet_down &= !facts.is_to_join(&member.name);
            // It is among the files that all masters share.
            if target.ca_file == CaFileState::Missing {
                target.ca_file = CaFileState::Trusted;
            }
        }
        Ok(target)
    });
    targets.into_iter().collect()
}

/// Whether the member already votes, so that there is nothing to observe or do for it.
fn is_voter(view: &ClusterView, request: &MemberAddRequest, member: &MemberSpec) -> bool {
    let listed = MatchBy::PeerUrlAndName.find(&request.spec, member, view.voters());
    listed.is_some_and(|voter| voter.info.has_started())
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
        let (member, access) = (member.clone(), access.clone());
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
    service: Option<ObservedService>,
) -> Result<ObservedTarget, ObserveError> {
    let spec = &request.spec;
    let node = spec.node(member);
    let manifest = node.read(&supervisor_file(spec, member))?;
    let mut certificates = Vec::new();
    let mut subjects = Vec::new();
    for kind in kinds_of(spec, member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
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
    let inherited = service.as_ref().and_then(|it| it.inherited.as_ref());
    let data_path = inherited
        .map_or(&spec.etcd.data_dir, |it| &it.data_dir)
        .clone();
    Ok(ObservedTarget {
        name: member.name.clone(),
        data_dir: node.data_dir(&data_path)?,
        manifest: manifest.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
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
        ca_file: ca_file(&node, request, standard.trusted)?,
        peer_ca_file: match peer_ca {
            Some(ca) => ca.installation(&node)??,
            None => None,
        },
    })
}

fn service(
    spec: &Cluster,
    member: &MemberSpec,
    model: Option<&(&MemberSpec, EtcdService)>,
) -> Result<Option<ObservedService>, FileError> {
    if spec.is_static_pod(member) {
        return Ok(None);
    }
    let (node, service) = (spec.node(member), &spec.etcd.service);
    let environment = node.read(&service.environment_file)?;
    Ok(Some(ObservedService {
        environment: environment.as_deref().map(file_text),
        binary_exists: stat::is_file(node.path(&service.binary))?,
        is_managed: service.manage && systemd::is_controllable(&node.host)?,
        account: node.account(&service.user)?,
        inherited: inherit::inherited(spec, member, model)?,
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
