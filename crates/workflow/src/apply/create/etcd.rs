//! Collects the facts about the etcd of a new cluster.

use etcdha_clients::etcd::connect_all;
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_inventory::Fact;
use etcdha_inventory::nodes::{BareHosts, EtcdHost};
use etcdha_manifest::EtcdSettings;
use etcdha_model::host::DataDirState;
use etcdha_model::{EtcdVersion, MemberSpec, NodeName, Topology};
use etcdha_pki::{CertificateAuthority, Strictness};
use etcdha_planner::commands::apply::creation::{CreationFacts, certificate_holders, key_prefix};
use etcdha_planner::plain_etcd;
use etcdha_planner::request::Existing;
use jiff::Timestamp;

use crate::apply::{ApplyRequest, declare};
use crate::certs::generate::{self, CertsDestination, CertsRequest};
use crate::certs::on_host::ExpiryThreshold;
use crate::certs::{key_copies, revocation_lists};
use crate::hosts::ca_location::ca_files;
use crate::hosts::etcd_service;
use crate::{Cluster, ObserveError, new_host};

/// Reads the hosts of an external etcd.
pub(crate) fn observe(spec: &Cluster) -> Result<Vec<EtcdHost>, ObserveError> {
    let is_external = spec.topology == Topology::External;
    observe_some(spec, spec.etcd_members().filter(|_| is_external))
}

pub(crate) fn observe_some<'m>(
    spec: &Cluster,
    members: impl Iterator<Item = &'m MemberSpec>,
) -> Result<Vec<EtcdHost>, ObserveError> {
    let service = &spec.etcd.service;
    let hosts = parallel_map(members, |member| {
        let node = spec.node(member);
        let data = node.data_dir(spec.data_dir(&member.name))?;
        Ok(EtcdHost {
            member: member.clone(),
            has_data: data != DataDirState::Empty,
            has_member: matches!(data, DataDirState::Member { .. }),
            unit: node.read(&service.unit)?,
            environment: node.read(&service.environment_file)?,
            account: node.account(&service.user)?,
            has_binary: stat::is_file(node.path(&service.binary))?,
            has_systemd: systemd::is_controllable(&node.host)?,
            preparations: Vec::new(),
        })
    });
    hosts.into_iter().collect()
}

/// Adds the steps that give the hosts of a new etcd its program, its user and the CA's key. Returns
/// the release that each will run, as far as that is known.
pub(crate) fn add_preparations(
    request: &ApplyRequest,
    hosts: &mut [EtcdHost],
) -> Result<Vec<(NodeName, EtcdVersion)>, ObserveError> {
    let spec = &request.spec;
    let service = &spec.etcd.service;
    let ca_key = key_copies::observe(spec);
    let mut releases = Vec::new();
    for host in hosts {
        let node = spec.node(&host.member);
        let prepared = new_host::observe(&node, service, request.add.program.as_ref())?;
        let release = prepared
            .installs
            .or_else(|| etcd_service::release(&node, &service.binary));
        releases.extend(release.map(|release| (node.name.clone(), release)));
        host.account = prepared.account;
        host.has_binary = prepared.has_binary;
        host.preparations = prepared.preparations;
        host.preparations
            .extend(ca_key.as_ref().and_then(|key| key.copy_to(&node.name)));
    }
    Ok(releases)
}

/// The files that an interrupted run has written are recognized only while the flags stay the same.
fn is_before_first_unit(hosts: &[EtcdHost]) -> bool {
    hosts.iter().all(|host| host.environment.is_none())
}

/// Returns the settings that the file of a new etcd without Kubernetes has yet to get.
pub(crate) fn default_settings(
    spec: &Cluster,
    hosts: &[EtcdHost],
) -> Result<EtcdSettings, ObserveError> {
    if !is_before_first_unit(hosts) {
        return Ok(EtcdSettings::new());
    }
    let ca = ca_files(&spec.pki);
    let exists = |path| stat::exists(spec.hosts.resolve(path));
    // A CA that does not exist yet is made by this run.
    let can_sign = exists(&ca.key)? || !exists(&ca.cert)?;
    Ok(plain_etcd::for_new_cluster(spec, can_sign))
}

/// Observes what `certs gen` needs to give these nodes the certificates that they lack.
pub(crate) fn observe_certificates(
    request: &ApplyRequest,
    spec: &Cluster,
    nodes: Vec<NodeName>,
) -> Result<(CertsRequest, generate::CertsObservation), ObserveError> {
    let certs = CertsRequest {
        nodes,
        destination: CertsDestination::Hosts,
        kinds: Vec::new(),
        existing: Existing::ReplaceInvalid,
        new_keys: false,
        expiry_threshold: ExpiryThreshold::Days(0),
        strictness: Strictness::Lenient,
        passphrase: request.add.passphrase.clone(),
        spec: spec.clone(),
    };
    let found = generate::observe(&certs, Timestamp::now())?;
    Ok((certs, found))
}

/// Returns the facts about bare hosts, with these hosts of an external etcd.
pub(crate) fn creation_facts(request: &ApplyRequest, external: &[EtcdHost]) -> CreationFacts {
    let spec = &request.spec;
    let first = spec.etcd_members().next();
    let hosts = BareHosts {
        external: external.to_vec(),
        has_default_ca: first.is_some_and(|first| spec.pki.ca == Some(declare::ca_of(spec, first))),
        keys_in_etcd: Fact::Absent,
        ..BareHosts::default()
    };
    CreationFacts {
        apply: request.facts_about(None),
        hosts,
        cluster: None,
        issuance: None,
    }
}

/// Adds the certificates of the first master and of the first members. Returns the CA, if it exists.
pub(crate) fn add_certificates(
    request: &ApplyRequest,
    facts: &mut CreationFacts,
) -> Result<Option<CertificateAuthority>, ObserveError> {
    let (spec, nodes) = certificate_holders(&request.spec, facts)?;
    let hosts = &mut facts.hosts;
    let (_, found) = observe_certificates(request, &request.spec.with_spec(spec), nodes)?;
    facts.issuance = Some(found.observed);
    let has_no_masters = request.spec.control_planes().next().is_none();
    if has_no_masters && is_before_first_unit(&hosts.external) {
        hosts.first_list = revocation_lists::first(&request.spec)?;
    }
    Ok(found.authority)
}

/// Counts the keys of Kubernetes in an external etcd, unless they are those of an earlier run.
pub(crate) async fn add_keys(
    request: &ApplyRequest,
    facts: &mut CreationFacts,
) -> Result<(), ObserveError> {
    let hosts = &mut facts.hosts;
    let Some(cluster) = &facts.cluster else {
        return Ok(());
    };
    if cluster.is_resumed || hosts.external.is_empty() {
        return Ok(());
    }
    if let Some(member) = connect_all(&request.etcd()?).await?.first() {
        let revision = member.linearizable_read().await?;
        hosts.keys_in_etcd = Fact::Known(member.count_at(&key_prefix(cluster), revision).await?);
    }
    Ok(())
}
