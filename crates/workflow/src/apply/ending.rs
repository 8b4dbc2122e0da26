//! Collects the facts for the ending that all changing commands share, and applies its parts.

use etcdha_clients::apiserver::pods_older_than_root_ca;
use etcdha_clients::etcd::observe_settled;
use etcdha_engine::{Context, Events, Failure, error_chain};
use etcdha_host::{files, parallel_map, stat};
use etcdha_inventory::applied::AppliedState;
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{FileText, MemberSpec, Role, Section};
use etcdha_planner::commands::apply::backups;
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::ending::kubeadm::{
    MasterPods, ReleaseEdit, plan_etcd_servers, plan_settings,
};
use etcdha_planner::commands::ending::{self, entries};
use etcdha_planner::guards::known::unreadable;
use etcdha_planner::kubeadm_config::unread;
use etcdha_planner::kubeadm_config::update::Observed;
use etcdha_planner::member_files::etcd_manifest;
use etcdha_steps::{Dependent, Ending, KUBELET_CONF, Plan, UpdateKubeadmConfig};

use super::{ApplyRequest, observe, setup, survey};
use crate::answering;
use crate::collect::observe_kubernetes;
use crate::hosts::ca_location::fall_back_to_copy;
use crate::hosts::{applied, identity};
use crate::kubeadm::update::etcd_pods;
use crate::member::declare;
use crate::run::{ActiveRun, Run, RunError};
use crate::{Cluster, ObserveError};

/// An ending, with the cluster as the command has left it.
pub struct EndingRun {
    ending: Ending,
    request: ApplyRequest,
    pods: MasterPods,
    /// The entries that the cluster file has to get, or why they are not known.
    entries: Result<Vec<MemberSpec>, String>,
    /// The entries of the hosts that have left.
    departed: Vec<MemberSpec>,
    record: AppliedState,
    /// The sections of the cluster file that are in effect, whatever the record says.
    in_effect: Vec<Section>,
}

impl EndingRun {
    /// `request` has the cluster file as it is now, because the command may have edited it.
    ///
    /// # Errors
    /// The masters' manifests can't be read.
    pub async fn new(
        ending: Ending,
        mut request: ApplyRequest,
        run: &Run,
    ) -> Result<Self, ObserveError> {
        let mut cluster = request.spec.clone();
        let _observation = survey::for_plan().begin(&cluster);
        let entries = Box::pin(changed_entries(&ending, &request)).await;
        for entry in entries.iter().flatten() {
            cluster.set_entry(entry.clone());
        }
        let departed = cluster.absent.iter().filter(|it| ending.has_left(it));
        let departed = departed.cloned().collect();
        let (pods, record) = (master_pods(&cluster)?, applied::read(&cluster));
        let mut in_effect = run.applied_sections();
        in_effect.extend(pods.have_settings_of(&cluster).then_some(Section::Etcd));
        cluster.spec = ending::without_edits(&cluster, &record, &in_effect);
        // `pki.ca` may name a host that has just left.
        fall_back_to_copy(&mut cluster);
        request.set_spec(cluster);
        Ok(Self {
            ending,
            request,
            pods,
            entries: entries.map_err(|error| error_chain(&error)),
            departed,
            record,
            in_effect,
        })
    }

    /// Returns the steps that are due now, for a run that has nothing else left to do.
    pub async fn preview(&self) -> Plan {
        let _observation = survey::for_plan().begin(&self.request.spec);
        let mut joined = Plan::default();
        for dependent in &self.ending.dependents {
            // Applying the parts reports the one that can't be planned.
            joined.append_phase(Box::pin(self.plan(*dependent)).await.unwrap_or_default());
        }
        joined
    }

    /// Plans and applies each part in turn, and returns a warning for each that is not done. A store
    /// that is down, for example, must not leave the repair of a member as an unfinished run, which
    /// would block all other changes.
    ///
    /// # Errors
    /// A step has failed, and its part could not be rolled back.
    pub async fn apply(
        &self,
        run: &mut ActiveRun<'_>,
        events: &dyn Events,
    ) -> Result<Vec<String>, RunError> {
        let mut warnings = Vec::new();
        let (mut dependents, mut observation) = (self.ending.dependents.iter(), None);
        while let Some(dependent) = dependents.next() {
            // The parts share an observation until one of them has work.
            observation.get_or_insert_with(|| survey::for_plan().begin(&self.request.spec));
            let plan = match Box::pin(self.plan(*dependent)).await {
                Ok(plan) if plan.is_empty() => continue,
                Ok(plan) => plan,
                Err(error) => {
                    etcdha_engine::stop_if_interrupted().await;
                    warnings.push(dependent.warning(&error_chain(&error)));
                    continue;
                }
            };
            observation = None;
            let context = Context {
                access: self.request.etcd().ok(),
                ..self.request.context_for(&plan)
            };
            let Err(error) = run.apply(plan, Vec::new(), context, events).await else {
                continue;
            };
            let why = cause_if_rolled_back(&error).ok_or(error)?;
            // No phase can follow one that has failed.
            let undone = [dependent].into_iter().chain(dependents.by_ref());
            warnings.extend(undone.map(|it| it.warning(&why)));
        }
        Ok(warnings)
    }

    async fn plan(&self, dependent: Dependent) -> Result<Plan, ObserveError> {
        let spec = &self.request.spec;
        match dependent {
            Dependent::ClusterFile => return self.plan_entries(),
            Dependent::BackupJobs => return self.plan_backup_jobs(),
            Dependent::Removals if self.departed.is_empty() => return Ok(Plan::default()),
            Dependent::FrontEnds if spec.frontend.vip.is_none() => return Ok(Plan::default()),
            Dependent::Endpoint if shared_endpoint(spec).is_none() => return Ok(Plan::default()),
            _ => {}
        }
        let Some(config) = self.kubeadm_config().await? else {
            return Ok(Plan::default());
        };
        match dependent {
            Dependent::Removals => {
                let mut request = self.with_joined_hosts(false)?;
                request.spec.absent.clone_from(&self.departed);
                let facts = Box::pin(observe::observe(&request)).await?;
                Ok(ending::record_removals(&facts))
            }
            Dependent::EtcdServers => Ok(plan_etcd_servers(&config, &self.pods)?),
            Dependent::FrontEnds => {
                let request = self.with_joined_hosts(false)?;
                let facts = Box::pin(observe::observe(&request)).await?;
                let mut observed = request.facts_about(Some(facts));
                let parts = [SetupPart::FrontEnds, SetupPart::Proxies];
                setup::add(&request, &parts, &mut observed)?;
                Ok(ending::front_ends(&request.planning(), &observed)?)
            }
            Dependent::Releases => match ReleaseEdit::of(&config, &self.pods)? {
                Some(edit) => Ok(edit.plan(&self.nodes().await?.1)),
                None => Ok(Plan::default()),
            },
            Dependent::KubeProxy => {
                let (_, facts) = self.nodes().await?;
                let older = pods_older_than_root_ca(&observe::access(&self.request, &facts)?).await;
                let older = older.map_err(|error| no_apiserver(&[error.to_string()]))?;
                Ok(ending::restart_kube_proxy(&facts, &older))
            }
            Dependent::Endpoint => {
                let (spec, facts) = self.nodes().await?;
                Ok(ending::endpoint(&spec, &facts))
            }
            _ => {
                let observed = Observed {
                    config: Ok(config),
                    etcd_pods: etcd_pods(spec)?,
                };
                let plan = plan_settings(&self.with_joined_hosts(false)?.spec, &observed)?;
                let can_write = plan.is_empty() || !self.is_full().await;
                Ok(if can_write { plan } else { Plan::default() })
            }
        }
    }

    fn plan_entries(&self) -> Result<Plan, ObserveError> {
        match self.entries.as_deref() {
            Ok([]) => Ok(Plan::default()),
            Ok(entries) => declare::plan(&self.request.file, entries),
            Err(why) => Err(unreadable("the member list", why.clone()).into()),
        }
    }

    fn plan_backup_jobs(&self) -> Result<Plan, ObserveError> {
        let request = self.with_joined_hosts(true)?;
        let (spec, text) = (&request.spec, FileText::from(files::read(&request.file)?));
        let applied = ending::applied_text(&text, &self.record, &self.in_effect, spec);
        let jobs = setup::backup_jobs(&request, None, applied.as_deref())?;
        Ok(backups::keep_in_step(spec, &jobs, &self.ending.joined)?)
    }

    /// Returns `None` for a cluster that kubeadm has not made.
    async fn kubeadm_config(&self) -> Result<Option<UpdateKubeadmConfig>, ObserveError> {
        let (spec, timeout) = (&self.request.spec, self.request.access.timeout);
        let kubernetes = observe_kubernetes(spec, None, timeout).await;
        let view = kubernetes.get().map_err(|why| unread(&why.to_string()))?;
        Ok(view.and_then(|view| view.kubeadm.clone()))
    }

    async fn nodes(&self) -> Result<(Cluster, ClusterNodes), ObserveError> {
        let request = self.with_joined_hosts(false)?;
        let facts = Box::pin(observe::observe(&request)).await?;
        Ok((request.spec, facts))
    }

    /// A full etcd takes no write. The command that ends the alarm has the same ending.
    async fn is_full(&self) -> bool {
        let Ok(access) = self.request.etcd() else {
            return false;
        };
        let view = observe_settled(&access).await;
        view.is_ok_and(|view| view.is_full())
    }

    /// Leaves out the hosts of the file that have not joined, or have left. With `needs_member`, that
    /// includes a master without its member. A host that can't be reached stays.
    fn with_joined_hosts(&self, needs_member: bool) -> Result<ApplyRequest, ObserveError> {
        let mut spec = self.request.spec.clone();
        let reachable = answering::reachable(&self.request.spec);
        let is_judged_as_member = |member: &&MemberSpec| {
            member.roles.contains(&Role::Etcd)
                && (needs_member || !member.roles.contains(&Role::ControlPlane))
        };
        let (members, nodes): (Vec<_>, Vec<_>) =
            reachable.into_iter().partition(is_judged_as_member);
        let mut hosts = observe::etcd_hosts(&spec, &members)?;
        let nodes = parallel_map(nodes, |member| {
            let has_joined = stat::exists(spec.node(member).path(KUBELET_CONF));
            has_joined.map(|has_joined| (member.clone(), has_joined))
        });
        hosts.extend(nodes.into_iter().collect::<Result<Vec<_>, _>>()?);
        spec.members.retain(|member| {
            !hosts
                .iter()
                .any(|(it, has_joined)| it == member && !has_joined)
        });
        let mut request = self.request.clone();
        request.set_spec(spec);
        Ok(request)
    }
}

async fn changed_entries(
    ending: &Ending,
    request: &ApplyRequest,
) -> Result<Vec<MemberSpec>, ObserveError> {
    if !ending.dependents.contains(&Dependent::ClusterFile) {
        return Ok(Vec::new());
    }
    // The hosts that have left may be down, or may run a second cluster.
    let mut access = request.etcd()?;
    let (spec, staying) = (&request.spec, request.spec.etcd_members());
    let staying = staying.filter(|it| !ending.may_have_left(&it.name));
    let staying = Vec::from_iter(staying.map(|it| spec.client_url(it)));
    if !staying.is_empty() {
        access = access.with_endpoints(staying);
    }
    let view = observe_settled(&access).await?;
    Ok(entries::changed(ending, spec, &view))
}

fn cause_if_rolled_back(error: &RunError) -> Option<String> {
    let RunError::Step(failure) = error else {
        return None;
    };
    match &**failure {
        Failure::Step { stuck, .. } if stuck.is_empty() => Some(error_chain(&**failure)),
        _ => None,
    }
}

fn master_pods(spec: &Cluster) -> Result<MasterPods, ObserveError> {
    let mut pods = MasterPods::default();
    let parse = |bytes: Vec<u8>| StaticPod::parse(&bytes).ok();
    for node in identity::reachable(spec, spec.control_planes()) {
        let apiserver = node.read(Component::Apiserver.manifest().as_ref())?;
        pods.apiservers.extend(apiserver.and_then(parse));
        pods.members
            .extend(node.read(&etcd_manifest())?.and_then(parse));
    }
    Ok(pods)
}
