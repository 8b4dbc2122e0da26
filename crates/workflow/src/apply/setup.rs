//! Collects what is installed on the nodes, for the phases that name it. It changes nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, cluster_dns, nodes_that_take};
use etcdha_host::{kubeadm, parallel_map};
use etcdha_inventory::Fact;
use etcdha_inventory::node_setup::{
    BackupJobs, DnsFacts, FrontEnds, KubeletUnit, Server, ServerCertificate, SetupPart,
};
use etcdha_inventory::nodes::{AbsentHost, ClusterNodes, NODE_CA, NodeFacts, is_node};
use etcdha_model::systemd::variables;
use etcdha_model::{NodeName, Role};
use etcdha_planner::commands::apply::certificates::declared_names;
use etcdha_planner::commands::apply::http_proxy::may_use_proxy;
use etcdha_planner::commands::apply::{ApplyFacts, front_end};
use etcdha_planner::commands::schedule::ScheduleRequest;
use jiff::{SignedDuration, Timestamp};

use super::{ApplyRequest, absent, newcomers, observe, wipe};
use crate::answering;
use crate::certs::servers;
use crate::frontend::{install, proxy};
use crate::hosts::kubelet;
use crate::node::prepare;
use crate::snapshot::schedule::{
    add_leftovers, observe_bare_hosts, observe_members, observe_members_after_edit,
};
use crate::{Cluster, ObserveError, packages};

/// For this long after `kubeadm init`, CoreDNS may be waiting for a network plugin among the add-ons.
const NEW_CLUSTER: SignedDuration = SignedDuration::from_mins(15);

const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(30);

/// Adds those of the parts that are read from a running apiserver.
pub(super) async fn add_from_api(
    request: &ApplyRequest,
    parts: &[SetupPart],
    observed: &mut ApplyFacts,
) -> Result<(), ObserveError> {
    if parts.contains(&SetupPart::Components) {
        Box::pin(super::components::add(request, observed)).await?;
    }
    Box::pin(super::upgrade::add(request, parts, observed)).await?;
    let Some(facts) = observed.nodes.as_mut() else {
        return Ok(());
    };
    if parts.contains(&SetupPart::Newcomers) {
        facts.newcomers = Box::pin(newcomers::observe(request, facts)).await?;
    }
    if parts.contains(&SetupPart::Dns) {
        observed.setup.dns = if facts.masters().count() < 2 {
            Fact::Absent
        } else {
            Fact::of(dns(&observe::access(request, facts)?).await.map(Some))
        };
    }
    Ok(())
}

/// Adds those of the parts that are read from the hosts, unless they are known already.
pub(crate) fn add(
    request: &ApplyRequest,
    parts: &[SetupPart],
    observed: &mut ApplyFacts,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let mut setup = std::mem::take(&mut observed.setup);
    let mut wiping = BTreeMap::new();
    let nodes = || observed.require_nodes().map(|(_, nodes)| nodes);
    let is_due = |part: SetupPart, is_lacking: bool| is_lacking && parts.contains(&part);
    if is_due(SetupPart::Packages, setup.packages.is_not_collected()) {
        let members = nodes()?.nodes.iter().map(|node| &node.member);
        let hosts = request
            .packages
            .as_ref()
            .map(|source| packages::observe(source, spec, members));
        setup.packages = hosts.transpose()?.map_or(Fact::Absent, Fact::Known);
    }
    if is_due(SetupPart::Preparation, setup.preparation.is_not_collected()) {
        let bare = nodes()?.nodes_to_join();
        // An empty list of names would stand for all hosts.
        let hosts = if bare.is_empty() {
            Vec::new()
        } else {
            prepare::observe(spec, &bare)?
        };
        setup.preparation = Fact::Known(hosts);
    }
    if is_due(
        SetupPart::KubeletUnits,
        setup.kubelet_units.is_not_collected(),
    ) {
        setup.kubelet_units = Fact::Known(kubelet_units(spec, nodes()?)?);
    }
    if is_due(
        SetupPart::Certificates,
        setup.certificates.is_not_collected(),
    ) {
        setup.certificates = Fact::Known(certificates(request, observed.nodes.as_ref())?);
    }
    if is_due(SetupPart::FrontEnds, setup.front_ends.is_not_collected()) {
        setup.front_ends = front_ends(spec, nodes()?)?;
    }
    if is_due(SetupPart::Proxies, setup.proxies.is_not_collected()) {
        let hosts = parallel_map(&nodes()?.nodes, |node| proxy::observe(spec, &node.member));
        setup.proxies = Fact::Known(hosts.into_iter().collect::<Result<_, _>>()?);
    }
    if is_due(SetupPart::BackupJobs, setup.backup_jobs.is_not_collected()) {
        setup.backup_jobs = Fact::Known(backup_jobs(request, observed.nodes.as_ref(), None)?);
    }
    if parts.contains(&SetupPart::Leaving) {
        let certificates_dir = nodes()?.kubeadm.config.certificates_dir();
        for member in nodes()?.leaving().map(|absent| &absent.member) {
            let host = wipe::observe(request, member, false, certificates_dir, &[])?;
            wiping.insert(member.name.clone(), host);
        }
    }
    if parts.contains(&SetupPart::Departed) {
        for member in spec.absent.iter().filter(|it| !is_node(it)) {
            wiping.extend(wipe::departed(request, member)?.map(|it| (member.name.clone(), it)));
        }
    }
    observed.setup = setup;
    observed.wiping.append(&mut wiping);
    Ok(())
}

fn kubelet_units(
    spec: &Cluster,
    facts: &ClusterNodes,
) -> Result<BTreeMap<NodeName, KubeletUnit>, ObserveError> {
    let read = |node: &NodeFacts| {
        let host = spec.node(&node.member);
        let inherited = if node.has_joined() {
            node.kubelet.proxy_variables.clone()
        } else {
            variables(&kubeadm::query(
                &host.host,
                &["systemctl", "show-environment"],
                SYSTEMCTL_TIMEOUT,
            )?)
        };
        let service = kubelet::service(&host)?;
        Ok((host.name, KubeletUnit { service, inherited }))
    };
    let nodes = facts
        .nodes
        .iter()
        .filter(|node| may_use_proxy(spec, facts, node));
    parallel_map(nodes, read).into_iter().collect()
}

fn certificates(
    request: &ApplyRequest,
    facts: Option<&ClusterNodes>,
) -> Result<Vec<ServerCertificate>, ObserveError> {
    let spec = &request.spec;
    let passphrase = request.add.passphrase.as_deref().map(String::as_str);
    let found = parallel_map(answering::reachable(spec), |member| {
        let mut found = Vec::new();
        let mut masters = facts.into_iter().flat_map(ClusterNodes::masters);
        let names = declared_names(spec, member, Server::Apiserver);
        if !names.is_empty()
            && masters.any(|master| master.member.name == member.name && master.has_apiserver())
        {
            found.push(servers::of_apiserver(spec, member, &names));
        }
        if member.roles.contains(&Role::Etcd) {
            found.extend(servers::of_member(spec, member, passphrase)?);
        }
        Ok::<_, ObserveError>(found)
    });
    Ok(found.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
}

fn front_ends(spec: &Cluster, facts: &ClusterNodes) -> Result<Fact<FrontEnds>, ObserveError> {
    if spec.frontend.vip.is_none() {
        return Ok(Fact::Absent);
    }
    let mut found = FrontEnds {
        hosts: install::observe(spec, &front_end::request(spec, facts))?,
        ca: String::new(),
    };
    if let Some(source) = spec.member(&facts.source)
        && let Some(ca) = spec.node(source).read(Path::new(NODE_CA))?
    {
        found.ca = String::from_utf8_lossy_owned(ca);
    }
    Ok(Fact::Known(found))
}

async fn dns(access: &ApiAccess) -> Result<DnsFacts, ApiError> {
    let mut found = DnsFacts {
        dns: cluster_dns(access).await?,
        ..DnsFacts::default()
    };
    if let Some(deployment) = &found.dns.deployment {
        if found.dns.only_node().is_some() {
            found.suitable = nodes_that_take(access, &deployment.pod_spec).await?;
        }
        found.is_new = deployment
            .created
            .is_some_and(|created| Timestamp::now().duration_since(created) < NEW_CLUSTER);
    }
    Ok(found)
}

/// Returns the schedule of `backup:`. The planner refuses one that is invalid.
fn declared_schedule(spec: &Cluster) -> Option<ScheduleRequest> {
    ScheduleRequest::declared(spec.backup.as_ref()?).ok()
}

/// The jobs carry `text` in place of the cluster file, if that is given.
pub(super) fn backup_jobs(
    request: &ApplyRequest,
    facts: Option<&ClusterNodes>,
    text: Option<&str>,
) -> Result<BackupJobs, ObserveError> {
    let spec = &request.spec;
    let mut jobs = BackupJobs::default();
    if let Some(schedule) = declared_schedule(spec) {
        let reachable = answering::reachable(spec);
        let mut chosen = spec.backup_hosts();
        chosen.retain(|member| reachable.contains(member));
        jobs = match text {
            Some(text) => {
                observe_members_after_edit(&schedule, spec, (&request.file, text), &chosen)?
            }
            None => observe_members(&schedule, spec, &request.file, &chosen)?,
        };
    }
    let absent = match facts {
        Some(facts) => facts.absent.clone(),
        None => absent::without_kubernetes(request)?,
    };
    // The other absent hosts lose their jobs when they are reset.
    let bare = absent.iter().filter(|node| node.host == AbsentHost::Bare);
    add_leftovers(
        &mut jobs,
        spec,
        &Vec::from_iter(bare.map(|node| &node.member)),
    )?;
    Ok(jobs)
}

/// Reads the hosts on which a new cluster is going to save its backups.
pub(super) fn jobs_of_bare_hosts(spec: &Cluster) -> Result<BackupJobs, ObserveError> {
    match declared_schedule(spec) {
        Some(schedule) => Ok(observe_bare_hosts(&schedule, spec, &spec.backup_hosts())?),
        None => Ok(BackupJobs::default()),
    }
}
