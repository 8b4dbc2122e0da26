//! Work on a running cluster that takes one member at a time out of service.
//!
//! The crate `planner` plans it. This module collects the inventory for it, and waits for the turn
//! that a killed run has left half done.

pub mod alarm;
pub mod compact;
pub mod settings;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::stat;
use etcdha_inventory::{Inventory, Part};
use etcdha_model::RefusalId;
use etcdha_model::etcd::ClusterError;
use etcdha_planner::commands::release::{is_repair, is_repair_due};
use etcdha_planner::commands::{self, enable_tls};
use etcdha_planner::rolling::RollingCluster;
use etcdha_planner::{Options, Request};
use etcdha_steps::{Action, Plan, Receipt, Step};

use crate::collect::{Purpose, Sources, collect};
use crate::new_host::EtcdProgram;
use crate::{Cluster, ObserveError};

const SETTLE_INTERVAL: Duration = Duration::from_millis(500);

/// The options that all rolling changes have.
#[derive(Clone, Debug)]
pub struct RollingRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// Go on although writes or the API pause, or another node is about to fail.
    pub allow_quorum_risk: bool,
    /// The operator reads the plan before anything is applied.
    pub is_reviewed: bool,
    /// Timeout for a member or an apiserver to serve again, in seconds.
    pub wait_seconds: u64,
    /// The operator's own kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The run that is continued.
    pub interrupted: Option<Box<Receipt>>,
}

impl RollingRequest {
    pub fn options(&self) -> Options {
        Options {
            allow_quorum_risk: self.allow_quorum_risk,
            is_reviewed: self.is_reviewed,
            wait_seconds: self.wait_seconds,
            interrupted: self.interrupted.clone(),
            next_kubernetes: None,
        }
    }

    fn sources<'a>(&'a self, access: &'a ClusterAccess) -> Sources<'a> {
        Sources {
            kubeconfig: self.kubeconfig.as_deref(),
            ..Sources::new(Purpose::Change, Some(&self.spec), access)
        }
    }
}

/// Collects what a request needs, and plans it. Only a change of release edits the `cluster_file`.
///
/// # Errors
/// No member answers, or the request is refused.
pub async fn plan(
    request: &Request,
    rolling: &RollingRequest,
    cluster_file: Option<&Path>,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    plan_with_program(request, rolling, cluster_file, access, None).await
}

/// As [`plan`]. A change of release first installs the `program` on the hosts that lack it.
///
/// # Errors
/// As [`plan`].
pub async fn plan_with_program(
    request: &Request,
    rolling: &RollingRequest,
    cluster_file: Option<&Path>,
    access: &ClusterAccess,
    program: Option<&EtcdProgram>,
) -> Result<Plan, ObserveError> {
    let mut sources = rolling.sources(access);
    if let Request::ChangeRelease(release) = request {
        sources.cluster_file = cluster_file;
        sources.program = release.binary.as_deref();
    }
    let options = rolling.options();
    // Members that are down because of their release neither answer nor come back by themselves.
    let needs_no_members = |inventory: &Inventory| match request {
        Request::ChangeRelease(release) => is_repair_due(inventory, release, &options) != Ok(false),
        _ => false,
    };
    let parts = commands::needs(request);
    let mut inventory = collect_settled(sources, &parts, &options, &needs_no_members).await?;
    let installations = match program.zip(sources.program) {
        Some((program, path)) => supply(program, path, &rolling.spec, &mut inventory)?,
        None => Vec::new(),
    };
    let mut plan = commands::plan(request, &options, &inventory)?;
    if !plan.is_empty() {
        plan.steps.splice(0..0, installations);
    }
    Ok(plan)
}

/// Returns the steps that install a program for the services whose hosts have nothing at `path`, and
/// gives the inventory their result.
fn supply(
    program: &EtcdProgram,
    path: &str,
    spec: &Cluster,
    inventory: &mut Inventory,
) -> Result<Vec<Step>, ObserveError> {
    let mut steps = Vec::new();
    for host in &mut inventory.hosts {
        let is_service = host.setup.known().is_some_and(|it| it.service.is_some());
        let member = spec
            .member(&host.name)
            .filter(|_| is_service && host.can_run());
        let Some((member, programs)) = member.zip(host.programs.known_mut()) else {
            continue;
        };
        let node = spec.node(member);
        if !stat::exists(node.path(path))? {
            let install = Action::InstallFiles(program.installation(&node, Path::new(path))?);
            steps.push(Step::new(&member.name, install).independent());
            programs.insert(path.to_owned(), program.release().clone());
        }
    }
    Ok(steps)
}

/// Collects what `certs enable-tls` needs. It edits the `cluster_file` at its end.
///
/// # Errors
/// No member answers, or a host was not seen.
pub async fn observe_tls(
    rolling: &RollingRequest,
    cluster_file: &Path,
    access: &ClusterAccess,
) -> Result<enable_tls::Facts, ObserveError> {
    let sources = Sources {
        cluster_file: Some(cluster_file),
        ..rolling.sources(access)
    };
    let options = rolling.options();
    let inventory = collect_settled(sources, &enable_tls::needs(), &options, &|_| false).await?;
    Ok(enable_tls::Facts::of(&inventory, &options)?)
}

/// Collects the members for a command that adds turns to a plan of its own.
pub(crate) async fn observe(
    rolling: &RollingRequest,
    access: &ClusterAccess,
) -> Result<Inventory, ObserveError> {
    let options = rolling.options();
    let parts = commands::needs_of_turns();
    collect_settled(rolling.sources(access), &parts, &options, &|_| false).await
}

/// A killed run may have left a member in the middle of its turn, which the kubelet, systemd or etcd
/// finishes. This collects again and again until that has happened, or the time is up.
async fn collect_settled(
    sources: Sources<'_>,
    parts: &[Part],
    options: &Options,
    needs_no_members: &dyn Fn(&Inventory) -> bool,
) -> Result<Inventory, ObserveError> {
    let begin = Instant::now();
    loop {
        let collection = collect(sources, parts);
        let is_in_turn = options
            .interrupted
            .as_ref()
            .is_some_and(|receipt| !is_repair(&receipt.plan));
        let is_time_up = begin.elapsed().as_secs() >= options.wait_seconds;
        // Members that reject this client, or belong to several clusters, are not merely down.
        let is_merely_down = collection.etcd_error.as_ref().is_none_or(|error| {
            matches!(error, ClusterError::NoEndpointAnswers { .. }) && error.rejection().is_none()
        });
        if (!is_in_turn || is_time_up) && is_merely_down && needs_no_members(&collection.inventory)
        {
            return Ok(collection.inventory);
        }
        let found = collection.with_etcd();
        let is_settled = match (&found, &options.interrupted) {
            (_, None) => true,
            (Err(_), Some(_)) => false,
            (Ok(inventory), Some(receipt)) => match RollingCluster::of(inventory, options) {
                // No turn is possible until that member has left, which `apply` may be about to do.
                Err(refusal) if refusal.id == RefusalId::UnknownMember => true,
                cluster => {
                    let (cluster, mut steps) = (cluster?, receipt.plan.steps.iter());
                    steps.all(|step| cluster.serves(&step.action))
                }
            },
        };
        if is_settled || is_time_up {
            return Ok(found?);
        }
        tracing::debug!("waiting for the end of the turn in which the last run was killed");
        tokio::time::sleep(SETTLE_INTERVAL).await;
        if let Some(spec) = sources.spec {
            spec.hosts.forget_answers();
        }
    }
}

/// True if a run has got as far as the turn of some member, or of an apiserver in an upgrade.
pub fn has_begun_turns(receipt: &Receipt) -> bool {
    let mut steps = receipt.plan.steps.windows(2).zip(&receipt.steps);
    steps.any(|(pair, record)| {
        let is_proof = match &pair[1].action {
            Action::ProveComponent(proof) => proof.release.is_some(),
            action => matches!(action, Action::WaitRestarted(_)),
        };
        record.state.has_begun() && is_proof
    })
}
