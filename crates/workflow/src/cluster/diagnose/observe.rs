//! Collects what a host shows about a member that does not answer. Read-only.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, pod_log};
use etcdha_host::{probe, stat, systemd};
use etcdha_model::{Host, MemberSpec, Scheme};
use etcdha_pki::inspect::{certificates, covers, first_certificate};
use etcdha_plan::etcd_failure;
use jiff::Timestamp;

use crate::Cluster;
use crate::node::etcd_setup::EtcdSetup;

/// How far back a service's journal is searched.
const JOURNAL_AGE: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// It has a manifest or a unit.
    pub(super) is_set_up: bool,
    pub(super) has_data: bool,
    pub(super) data_dir: PathBuf,
    pub(super) free_bytes: u64,
    /// Whether it has a process; `None` if that can't be seen.
    pub(super) runs: Option<bool>,
    /// Its service, if it is not a static pod.
    pub(super) unit: Option<String>,
    /// systemd is not going to start its service, or the kubelet.
    pub(super) is_stopped: bool,
    /// The message with which it last exited.
    pub(super) failure: Option<String>,
    /// An address in its files that the host does not have.
    pub(super) lost_address: Option<IpAddr>,
    pub(super) certificate: Option<(PathBuf, CertificateFault)>,
    /// Seconds that the host's clock is ahead of this machine's.
    pub(super) clock_ahead: i64,
}

/// What keeps TLS connections from working.
#[derive(Clone, Debug)]
pub(super) enum CertificateFault {
    Missing,
    Unreadable,
    Expired(Timestamp),
    NotYetValid(Timestamp),
    CaExpired(Timestamp),
    Lacks(Host),
}

pub(super) fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    now: Timestamp,
) -> Result<Facts, FileError> {
    let node = spec.node(member);
    let setup = EtcdSetup::read(spec, member, &node)?;
    let data_dir = setup
        .as_ref()
        .and_then(|it| it.file("data-dir"))
        .unwrap_or(&spec.etcd.data_dir);
    let log = setup
        .as_ref()
        .map_or_else(|| data_dir.join("member/wal"), |it| it.log_dir(spec));
    let mut facts = Facts {
        is_set_up: setup.is_some(),
        has_data: stat::exists(node.path(log))?,
        free_bytes: node.free_bytes(data_dir)?,
        data_dir: data_dir.to_owned(),
        ..Facts::default()
    };
    let Some(setup) = setup else { return Ok(facts) };
    facts.certificate = certificate_fault(&node, &setup, now)?;
    facts.unit = setup
        .service
        .as_ref()
        .map(|it| it.service.specifiers.unit.clone());
    if facts.unit.is_none() {
        facts.failure = etcd_failure(&node);
    }
    if !node.host.can_run() {
        return Ok(facts);
    }
    facts.runs = match setup.process(&node)? {
        Some(_) => Some(true),
        // Another etcd may be this one, with settings that its files don't show.
        None => (!node.runs("etcd")?).then_some(false),
    };
    facts.clock_ahead = probe::clock(&node.host)?.ahead / 1000;
    for address in setup.peer_addresses() {
        // Behind NAT a member advertises an address that its host never had.
        let is_bound = setup
            .urls("listen-peer-urls")
            .iter()
            .any(|it| it.host == Host::Ip(address));
        if (is_bound || address != member.address) && !probe::can_listen(&node.host, address)? {
            facts.lost_address.get_or_insert(address);
        }
    }
    if systemd::is_controllable(&node.host)? {
        facts.is_stopped =
            systemd::is_stopped(&node.host, facts.unit.as_deref().unwrap_or("kubelet"))?;
        if let Some(unit) = &facts.unit {
            facts.failure = pod_log::service_failure(&systemd::journal(
                &node.host,
                unit,
                SystemTime::now() - JOURNAL_AGE,
            )?);
        }
    }
    Ok(facts)
}

fn certificate_fault(
    node: &Node,
    setup: &EtcdSetup,
    now: Timestamp,
) -> Result<Option<(PathBuf, CertificateFault)>, FileError> {
    if let Some(path) = setup.ca() {
        let Some(bytes) = node.read(path)? else {
            return Ok(Some((path.to_owned(), CertificateFault::Missing)));
        };
        let last = certificates(&bytes)
            .unwrap_or_default()
            .iter()
            .map(|it| it.not_after)
            .max();
        if let Some(end) = last.filter(|it| *it < now) {
            return Ok(Some((path.to_owned(), CertificateFault::CaExpired(end))));
        }
    }
    for (prefix, flag) in [
        ("", "advertise-client-urls"),
        ("peer-", "initial-advertise-peer-urls"),
    ] {
        let Some(pair) = setup.pair(prefix) else {
            continue;
        };
        let mut hosts = setup
            .urls(flag)
            .into_iter()
            .filter(|it| it.scheme == Scheme::Https)
            .map(|it| it.host);
        let fault = match node.read(&pair.cert)?.map(|it| first_certificate(&it)) {
            None => Some(CertificateFault::Missing),
            Some(Err(_)) => Some(CertificateFault::Unreadable),
            Some(Ok(it)) if it.not_after < now => Some(CertificateFault::Expired(it.not_after)),
            Some(Ok(it)) if it.not_before > now => {
                Some(CertificateFault::NotYetValid(it.not_before))
            }
            Some(Ok(it)) => hosts
                .find(|host| !host.is_loopback() && !covers(&it, host))
                .map(CertificateFault::Lacks),
        };
        if let Some(fault) = fault {
            return Ok(Some((pair.cert, fault)));
        }
    }
    Ok(None)
}
