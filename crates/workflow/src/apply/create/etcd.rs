//! Collects the facts about the etcd of a new cluster, and plans its certificates.

use etcdha_clients::etcd::connect_all;
use etcdha_engine::Context;
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_inventory::issuance::CaState;
use etcdha_inventory::nodes::{ClusterNodes, EtcdHost};
use etcdha_model::host::DataDirState;
use etcdha_model::{EtcdVersion, MemberSpec, NodeName, Topology};
use etcdha_pki::{CertificateAuthority, Strictness};
use etcdha_planner::commands::apply::create::has_cluster;
use etcdha_planner::commands::apply::external_etcd::{self, own_hosts};
use etcdha_planner::commands::apply::order::add_etcd_names;
use etcdha_planner::commands::apply::stage::of_steps;
use etcdha_planner::request::Existing;
use etcdha_steps::Plan;
use jiff::Timestamp;

use super::observe::Bare;
use crate::apply::{ApplyRequest, declare, stage};
use crate::certs::generate::{self, CertsDestination, CertsRequest, GenError};
use crate::certs::key_copies;
use crate::certs::on_host::ExpiryThreshold;
use crate::hosts::etcd_service;
use crate::new_host::{self, EtcdProgram};
use crate::{Cluster, ObserveError};

/// Reads the hosts of an external etcd.
pub(in crate::apply) fn observe(spec: &Cluster) -> Result<Vec<EtcdHost>, ObserveError> {
    let is_external = spec.topology == Topology::External;
    observe_some(spec, spec.etcd_members().filter(|_| is_external))
}

pub(in crate::apply) fn observe_some<'m>(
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
pub(in crate::apply) fn add_preparations(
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

/// A phase of a creation that concerns only etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::apply) enum EtcdPhase {
    Declare,
    Certificates,
    External(external_etcd::Part),
}

impl EtcdPhase {
    /// An external etcd has three phases, so that no rollback takes its files away once it has data.
    pub(in crate::apply) const ALL: [Self; 5] = [
        Self::Declare,
        Self::Certificates,
        Self::External(external_etcd::Part::Files),
        Self::External(external_etcd::Part::Start),
        Self::External(external_etcd::Part::Verify),
    ];

    /// A prediction is made before the earlier phases have run, and is never applied.
    pub(in crate::apply) fn plan(
        self,
        request: &ApplyRequest,
        masters: Option<&ClusterNodes>,
        external: &[EtcdHost],
        is_prediction: bool,
    ) -> Result<(Plan, Context), ObserveError> {
        let mut authority = None;
        let mut access = None;
        let (headline, mut plan) = match self {
            Self::Declare => ("complete the cluster file", stage::declare(request)),
            Self::Certificates => {
                let plan;
                (plan, authority) = certificates(request, masters, external)?;
                ("issue etcd's certificates", plan)
            }
            Self::External(part) => {
                if part == external_etcd::Part::Verify && !is_prediction {
                    access = Some(request.etcd()?);
                }
                let steps = external_etcd::plan(&request.spec, external, part)?;
                (part.headline(), of_steps(steps))
            }
        };
        plan.headline = headline.to_owned();
        let program = request.add.program.as_ref();
        let context = Context {
            authority,
            access,
            packages: program.map(EtcdProgram::contents).unwrap_or_default(),
            ..request.context_for(&plan)
        };
        Ok((plan, context))
    }
}

/// Observes what `certs gen` needs to give these nodes the certificates that they lack.
pub(in crate::apply) fn observe_certificates(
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
    let found = generate::observe(&certs, Timestamp::now()).map_err(|error| match error {
        GenError::File(error) => ObserveError::from(error),
        GenError::Issuing(error) => error.into(),
        GenError::Host(refusal) => refusal.into(),
    })?;
    Ok((certs, found))
}

/// Plans `certs gen` for the first master and the external members.
pub(in crate::apply) fn certificates(
    request: &ApplyRequest,
    masters: Option<&ClusterNodes>,
    external: &[EtcdHost],
) -> Result<(Plan, Option<CertificateAuthority>), ObserveError> {
    let mut spec = request.spec.clone();
    if let Some(facts) = masters {
        add_etcd_names(&mut spec, facts);
    }
    let own = own_hosts(&spec, external)?
        .iter()
        .map(|host| host.member.name.clone());
    let nodes = own.chain(masters.map(|facts| facts.source.clone()));
    let (certs, mut found) = observe_certificates(request, &spec, nodes.collect())?;
    // A CA that the file names is never made, except where `apply` itself has said it would be.
    let is_default = |first: &&MemberSpec| spec.pki.ca == Some(declare::ca_of(&spec, first));
    let is_first = !found.observed.has_ca_certificate && external.iter().all(|it| !it.has_data);
    if let Some(holder) = spec
        .etcd_members()
        .next()
        .filter(|it| is_first && is_default(it))
    {
        found.observed.ca = CaState::Absent;
        let nodes = found.observed.nodes.iter_mut();
        nodes
            .filter(|it| it.name == holder.name)
            .for_each(|it| it.has_ca = Ok(true));
    }
    Ok((generate::plan(&certs, &found.observed)?, found.authority))
}

/// Refuses an external etcd that holds a cluster's objects: with a new CA and new keys, none of its
/// nodes, tokens and encrypted Secrets would work.
pub(super) async fn ensure_unused(
    request: &ApplyRequest,
    bare: &Bare,
    is_prediction: bool,
) -> Result<(), ObserveError> {
    let mut hosts = bare.external.iter();
    let Some(host) = hosts.find(|it| !bare.is_resumed && (it.has_data || !is_prediction)) else {
        return Ok(());
    };
    let prefix = bare.config.cluster.apiserver_flag("etcd-prefix");
    let prefix = format!(
        "{}/",
        prefix
            .as_deref()
            .unwrap_or("/registry")
            .trim_end_matches('/')
    );
    let count = async || {
        let mut keys = 0;
        for member in connect_all(&request.etcd()?).await?.iter().take(1) {
            keys += member
                .count_at(&prefix, member.linearizable_read().await?)
                .await?;
        }
        Ok::<_, ObserveError>(keys)
    };
    match count().await {
        Ok(0) => Ok(()),
        Ok(keys) => Err(has_cluster(
            &host.member.name,
            &format!("has {keys} keys below {prefix}"),
        )
        .into()),
        // An earlier run was killed before all members had started. It is asked again after that.
        Err(_) if is_prediction && !own_hosts(&request.spec, &bare.external)?.is_empty() => Ok(()),
        Err(error) => Err(error),
    }
}
