//! Collects the facts for `node clean --hand-back`, and applies its phases.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{REMOVALS, SAVED_LABELS};
use etcdha_engine::{Context, Events};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::stat::{self, FileKind};
use etcdha_host::{parallel_map, walk::walk};
use etcdha_inventory::certificate_files::kubernetes_dir;
use etcdha_inventory::node_setup::{BINARY_ON_HOST, OUTSIDE_USR, PACKAGED};
use etcdha_inventory::nodes::{ClusterNodes, is_node};
use etcdha_model::host::HOST_STATE;
use etcdha_model::kubernetes::config_map_path;
use etcdha_model::{Endpoint, MemberSpec, NodeName, file_text};
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::apply::hand_back::{self, HandBackFacts, Installed, Part};
use etcdha_planner::commands::apply::reset::ensure_all_declared;
use etcdha_planner::commands::frontend::proxy::removal as proxy_removal;
use etcdha_planner::commands::schedule::{ENVIRONMENT_FILE, removal_from_leaving};
use etcdha_planner::frontend_files::is_hosts_file;
use etcdha_steps::{Action, ApplyAddon, Plan, RecordSettings, StoreCa};

use super::resolve::resolve;
use super::{ApplyRequest, observe, preflight, reset, setup, wipe};
use crate::certs::retired;
use crate::certs::rotation_file::rotation_fact;
use crate::frontend::proxy;
use crate::hosts::applied;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::run::phases::{Phase, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::snapshot::schedule::find_installed;
use crate::{Cluster, ObserveError};

/// The configuration that `render frontend` writes for the distribution's keepalived.
const KEEPALIVED: &str = "/etc/keepalived/keepalived.conf";

/// The directories below `/etc/etcdha` that hold nothing of the operator's.
const CONFIG_DIRS: [&str; 3] = ["frontend", "proxy", "snapshot"];

/// The parts of a host's state directory that only etcdha can use. The others may be last copies.
const STATE_DIRS: [&str; 5] = ["frontend", "schedule", "receipts", "locks", "far"];

/// A hand-back, planned.
pub struct HandBack {
    /// The steps of all phases.
    pub plan: Plan,
    /// What to say at the end.
    pub remarks: Vec<String>,
    sources: Sources,
    predictions: Vec<Plan>,
}

struct Sources {
    /// It has the cluster as it is afterwards.
    request: ApplyRequest,
    /// The cluster with the settings that were last applied.
    declared: Cluster,
    endpoint: Option<Endpoint>,
}

struct Turn(Part);

impl Phase for Turn {
    type Shared = Sources;
    type Summary = ();

    async fn plan_now(&self, sources: &Sources) -> Result<PlannedPhase<()>, ObserveError> {
        let plan = self.0.plan(&Box::pin(sources.collect()).await?)?;
        let context = sources.declared.context_for(&plan);
        Ok(PlannedPhase::new(plan, context))
    }

    fn may_gain_work(&self) -> bool {
        false
    }
}

impl HandBack {
    /// Checks the hosts and the endpoint, plans all phases, and changes nothing.
    ///
    /// # Errors
    /// Facts can't be collected, or the cluster would not work without etcdha.
    pub async fn plan(
        mut request: ApplyRequest,
        endpoint: Option<Endpoint>,
    ) -> Result<Self, ObserveError> {
        let mut declared = request.spec.clone();
        hand_back::ensure_all_reached(&preflight::check_access(&declared)?)?;
        // An outdated file may lack a member, or the front end that serves the named endpoint.
        ensure_all_declared(&declared, &reset::observe_members(&request).await?)?;
        applied::read(&declared).put_into(&mut declared.spec);
        request.set_spec(declared.with_spec(hand_back::handed_back(&declared, endpoint.as_ref())));
        let sources = Sources {
            request,
            declared,
            endpoint,
        };
        let (spec, facts) = (&sources.declared, Box::pin(sources.collect()).await?);
        let mut rotation = sources.request.empty_inventory();
        rotation.rotation = rotation_fact(spec);
        let older_pods = Box::pin(retired::older_pods(spec)).await?;
        hand_back::check(spec, &facts, &rotation, &older_pods)?;
        // While the front end has the name, the nodes can't tell where DNS leads. A step waits for that.
        let one_master = match facts.endpoint.as_ref().filter(|_| !facts.keeps_name) {
            Some(endpoint) => try_endpoint(spec, endpoint)?,
            None => None,
        };
        let predictions = Part::ALL.into_iter().map(|part| part.plan(&facts));
        let predictions = predictions.collect::<Result<Vec<_>, _>>()?;
        let mut plan = Plan {
            command: hand_back::COMMAND.to_owned(),
            headline: format!("remove etcdha from cluster {}", spec.name),
            ..Plan::default()
        };
        for phase in &predictions {
            plan.append_phase(phase.clone());
        }
        if !plan.is_empty() {
            plan.notes = hand_back::warnings(spec, &facts, one_master.as_ref());
        }
        Ok(Self {
            plan,
            remarks: hand_back::remarks(&facts),
            sources,
            predictions,
        })
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused after all.
    pub async fn apply(self, run: ActiveRun<'_>, events: &dyn Events) -> Result<(), RunError> {
        let predictions = self.predictions.into_iter();
        let predictions = predictions.map(|plan| PlannedPhase::new(plan, Context::default()));
        let phases = Phases {
            planned: Part::ALL.map(Turn).into_iter().zip(predictions).collect(),
            are_predictions: true,
        };
        let (run, _) = Box::pin(phases.apply(&self.sources, run, &[], events)).await?;
        run.finish(events);
        Ok(())
    }
}

impl Sources {
    async fn collect(&self) -> Result<HandBackFacts, ObserveError> {
        let (request, spec) = (&self.request, &self.declared);
        let (mut observed, mut records) = (request.facts_about(None), Vec::new());
        if !request.is_etcd_only() {
            let nodes = Box::pin(observe::observe(request)).await?;
            records = own_config_maps(request, &nodes).await?;
            observed.nodes = Some(nodes);
            setup::add(request, &hand_back::NEEDS, &mut observed)?;
        }
        let hosts = parallel_map(&spec.members, |member| installed(spec, member));
        let former = spec.frontend.vip.and(spec.control_plane_endpoint());
        let pair = former.as_ref().zip(self.endpoint.as_ref());
        Ok(HandBackFacts {
            observed,
            hosts: hosts.into_iter().collect::<Result<_, _>>()?,
            records,
            endpoint: self.endpoint.clone(),
            keeps_name: pair.is_some_and(|(former, new)| {
                former.host == new.host && matches!(new.host, etcdha_model::Host::Dns(_))
            }),
        })
    }
}

/// Tries the endpoint from every node. Returns the master to which it leads, if that is only one.
fn try_endpoint(spec: &Cluster, endpoint: &Endpoint) -> Result<Option<NodeName>, ObserveError> {
    let ways = parallel_map(spec.members.iter().filter(|it| is_node(it)), |node| {
        let way = resolve(spec, node, endpoint)?;
        let servers = way.addresses.iter();
        let request = ProbeRequest {
            servers: Vec::from_iter(servers.map(|it| SocketAddr::new(*it, endpoint.port))),
            ..ProbeRequest::default()
        };
        let results = probe::run(&spec.host(node), &request)?.servers;
        hand_back::check_way(spec, &way, results.contains(&ConnectResult::Open))?;
        Ok::<_, ObserveError>(way.only_master(spec).map(|master| master.name.clone()))
    });
    let masters = ways.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(masters.into_iter().flatten().next())
}

async fn own_config_maps(
    request: &ApplyRequest,
    nodes: &ClusterNodes,
) -> Result<Vec<String>, ObserveError> {
    let (access, mut found) = (observe::access(request, nodes)?, Vec::new());
    for name in [
        REMOVALS,
        SAVED_LABELS,
        ApplyAddon::RECORD,
        RecordSettings::RECORD,
    ] {
        let object = access.object(&config_map_path("kube-system", name)).await;
        let object = object.map_err(|error| no_apiserver(&[error.to_string()]))?;
        found.extend(object.map(|_| name.to_owned()));
    }
    Ok(found)
}

fn installed(spec: &Cluster, member: &MemberSpec) -> Result<Installed, ObserveError> {
    let node = spec.node(member);
    let front_end = wipe::front_end_removal(spec, member)?;
    let actions = front_end.steps.iter().map(|step| step.action.clone());
    let edits_names = |it: &Action| matches!(it, Action::WriteFile(it) if is_hosts_file(&it.path));
    let mut host = Installed {
        name: member.name.clone(),
        name_removals: actions.filter(edits_names).collect(),
        has_front_end: !front_end.is_empty(),
        service_removals: proxy_removal(&proxy::installed(&node)?),
        secrets: Vec::new(),
        programs: Vec::new(),
        kept: Vec::new(),
    };
    (host.service_removals).extend(removal_from_leaving(&find_installed(&node)?));
    (host.secrets, host.kept) = replaced_files(spec, &node)?;
    let exists = |path: &str| stat::exists(node.path(path));
    (host.secrets).extend(exists(ENVIRONMENT_FILE)?.then(|| ENVIRONMENT_FILE.into()));
    host.kept.extend(exists(PACKAGED)?.then(|| PACKAGED.into()));
    let keepalived = file_text(&node.read(Path::new(KEEPALIVED))?.unwrap_or_default());
    for path in [BINARY_ON_HOST, OUTSIDE_USR] {
        let is_file = stat::link_at(node.path(path))?.map(|found| found.kind == FileKind::File);
        // On this machine, it is the operator's own. keepalived's health check may run it.
        let is_in_use = node.host.remote().is_none() || keepalived.contains(path);
        match is_file {
            Some(true) if !is_in_use => host.programs.push(path.into()),
            Some(_) => host.kept.push(path.into()),
            None => {}
        }
    }
    let data_dir = spec.data_dir(&member.name);
    let names = files::list(node.path(data_dir.parent().unwrap_or(data_dir)))?.into_iter();
    let copies = names.filter(|name| name.contains(StoreCa::KEPT_MARKER));
    host.kept
        .extend(copies.map(|it| data_dir.with_file_name(it)));
    Ok(host)
}

/// Lists the files that etcdha has replaced on a host: those that can go, and those that must stay. An
/// encryption configuration stays, because earlier snapshots can't be read without it. So do the
/// directories among the backups, which are last copies.
fn replaced_files(spec: &Cluster, node: &Node) -> Result<(Vec<PathBuf>, Vec<PathBuf>), FileError> {
    let backups = Path::new(HOST_STATE).join("backups");
    let ca = on_node(spec, &ca_files(&spec.pki).key).filter(|(holder, _)| *holder == node.name);
    let directories = [
        kubernetes_dir(spec),
        spec.pki.host_dir.clone(),
        backups.clone(),
    ];
    let (mut deleted, mut kept) = (Vec::new(), Vec::new());
    for directory in directories
        .into_iter()
        .chain(ca.map(|(_, key)| key.with_file_name("")))
    {
        let on_host = node.path(&directory);
        if !stat::is_dir(&on_host)? {
            continue;
        }
        for file in walk(&on_host, &Path::to_owned)? {
            let relative = file
                .path
                .strip_prefix(on_host.shown())
                .unwrap_or(&file.path);
            let path = directory.join(relative);
            let is_replaced = relative.to_string_lossy().contains(StoreCa::KEPT_MARKER);
            let opens_snapshots = (file.contents.as_ref())
                .is_ok_and(|bytes| memchr::memmem::find(bytes, b"EncryptionConfig").is_some());
            if directory == backups && path.parent() != Some(&backups) {
                kept.extend(relative.iter().next().map(|name| backups.join(name)));
            } else if directory == backups || is_replaced {
                let list = if opens_snapshots {
                    &mut kept
                } else {
                    &mut deleted
                };
                list.push(path);
            }
        }
    }
    for list in [&mut deleted, &mut kept] {
        list.sort();
        list.dedup();
    }
    Ok((deleted, kept))
}

/// Deletes what the run itself has needed on the hosts with `ssh:`, once it has ended. The state
/// directory of this machine has the operator's receipts, so it stays.
///
/// # Errors
/// A file can't be deleted.
pub fn delete_state(spec: &Cluster) -> Result<(), ObserveError> {
    let remote = spec.nodes(&spec.members).into_iter();
    let results = parallel_map(remote.filter(|node| node.host.remote().is_some()), |node| {
        for path in replaced_files(spec, &node)?.0 {
            files::remove(node.path(path))?;
        }
        let (state, config) = (node.path(HOST_STATE), node.path("/etc/etcdha"));
        files::remove(state.join("applied.json"))?;
        let states = STATE_DIRS.map(|name| state.join(name)).into_iter();
        for directory in states.chain(CONFIG_DIRS.map(|name| config.join(name))) {
            files::remove_tree(&directory)?;
        }
        for directory in [state.join("backups"), state, config] {
            files::remove_empty_dir(&directory)?;
        }
        Ok::<_, FileError>(())
    });
    Ok(results.into_iter().collect::<Result<(), _>>()?)
}
