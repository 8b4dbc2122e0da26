//! `reset`: takes hosts back to bare.
//!
//! While a master stays, the others leave its cluster as absent nodes do. Otherwise the cluster ends,
//! and each host is only wiped, which needs neither etcd nor an apiserver.
//!
//! Invariant: etcd's data is set aside, never deleted.

use std::path::Path;
use std::sync::Arc;

use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::nodes::{NODE_CA, is_node};
use etcdha_model::{MemberSpec, NodeName, RefusalId, counted};
use etcdha_plan::{Context, Events, KUBELET_CONF, Plan, Step};
use etcdha_planner::commands::apply::preflight::ensure_all_members;
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::guards::health::{ensure_user_is_accepted, rejected_by};

use super::observe::{self, has_other_ca};
use super::{ApplyRequest, absent, check_hosts, order, phase, preflight, stage, still_used, wipe};
use crate::certs::last_copies::keeping_last_copies;
use crate::hosts::etcd_access::{AccessError, cluster_access};
use crate::hosts::identity;
use crate::member::phases::MemberChange;
use crate::node::clean::{self, Prepared};
use crate::receipts::RESET;
use crate::run::phases::{Phase, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::{Cluster, ObserveError, Refusal};

/// A reset, planned.
pub struct Reset {
    /// The steps of all phases.
    pub plan: Plan,
    /// True if etcd has data that this reset puts out of use, or loses a copy of.
    pub has_data: bool,
    request: ApplyRequest,
    members: Vec<MemberSpec>,
    prepared: Prepared,
    leave: Option<MemberChange<phase::Phase>>,
    /// The predictions of the last two phases.
    later: [Plan; 2],
}

/// The phases that need no running cluster.
enum LastPhase {
    Wipe,
    Unprepare,
}

impl Phase for LastPhase {
    type Shared = Reset;
    type Summary = ();

    async fn plan_now(&self, reset: &Reset) -> Result<PlannedPhase<()>, ObserveError> {
        let plan = match self {
            Self::Wipe => reset.wipe(&reset.members)?,
            Self::Unprepare => reset.unprepare()?,
        };
        let context = reset.request.context_for(&plan);
        Ok(PlannedPhase::new(plan, context))
    }
}

impl Reset {
    /// Plans the reset of these nodes, or of all, and changes nothing.
    ///
    /// # Errors
    /// ClusterNodes can't be collected, or any phase is refused.
    pub async fn plan(request: ApplyRequest, names: &[NodeName]) -> Result<Self, ObserveError> {
        let spec = &request.spec;
        let is_named = |it: &&MemberSpec| names.is_empty() || names.contains(&it.name);
        let members: Vec<_> = spec.members.iter().filter(is_named).cloned().collect();
        identity::ensure_running(spec, &members)?;
        preflight::ensure_can_run(spec, &members)?;
        ensure_one_cluster(spec, &members)?;
        let (mut has_data, mut is_used) = (false, false);
        for member in &members {
            let node = spec.node(member);
            has_data |= wipe::has_data(&request, member)?;
            is_used |= has_data || stat::exists(node.path(KUBELET_CONF))?;
        }
        let ends = spec.control_planes().all(|it| members.contains(it));
        let leave = if ends {
            ensure_all_members(spec, &members, has_data)?;
            ensure_all_declared(&request).await?;
            None
        } else if is_used {
            Some(Box::pin(plan_leaving(&request, &members)).await?)
        } else {
            None
        };
        let mut prepared = clean::prepared(spec, &request.remove.receipts);
        let changes = |it: &MemberSpec| prepared.remove_entry(it.name.as_str());
        let prepared = members.iter().filter_map(changes).collect();
        let mut reset = Self {
            plan: leave.as_ref().map(|it| it.plan.clone()).unwrap_or_default(),
            has_data,
            request,
            members,
            prepared,
            leave,
            later: Default::default(),
        };
        reset.later = reset.later_phases()?;
        for phase in reset.later.clone() {
            reset.plan.append_phase(phase);
        }
        RESET.clone_into(&mut reset.plan.command);
        reset.plan.headline = reset.headline(ends);
        reset.plan.notes.extend((ends && is_used).then(|| {
            "The cluster ends. Its keys are kept on the hosts, in /var/lib/etcdha/backups. A snapshot \
             is of use only with them and the encryption configuration."
                .to_owned()
        }));
        Ok(reset)
    }

    /// Access to the cluster's etcd.
    ///
    /// # Errors
    /// No CA can be found.
    pub fn etcd(&self) -> Result<ClusterAccess, ObserveError> {
        self.request.etcd()
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused after all.
    pub async fn apply(
        mut self,
        mut run: ActiveRun<'_>,
        events: &dyn Events,
    ) -> Result<(), RunError> {
        if let Some(leave) = self.leave.take() {
            let later = &self.plan.steps[leave.plan.steps.len()..];
            (run, _) = Box::pin(leave.apply_before(run, later, events)).await?;
        }
        let predicted = |plan: &Plan| PlannedPhase::new(plan.clone(), Context::default());
        let [wipe, unprepare] = &self.later;
        let phases = Phases {
            planned: vec![
                (LastPhase::Wipe, predicted(wipe)),
                (LastPhase::Unprepare, predicted(unprepare)),
            ],
            are_predictions: true,
        };
        let (run, _) = phases.apply(&self, run, &[], events).await?;
        run.finish(events);
        Ok(())
    }

    fn headline(&self, ends: bool) -> String {
        let (name, hosts) = (&self.request.spec.name, counted(self.members.len(), "host"));
        if ends {
            format!("end cluster {name}, and reset {hosts}")
        } else {
            format!("reset {hosts} of cluster {name}")
        }
    }

    /// The phases after those by which nodes leave, which wipe their hosts already.
    fn later_phases(&self) -> Result<[Plan; 2], ObserveError> {
        let left = self.plan.targets();
        let mut others = self.members.clone();
        others.retain(|it| !left.contains(&(&it.name).into()));
        Ok([self.wipe(&others)?, self.unprepare()?])
    }

    fn wipe(&self, members: &[MemberSpec]) -> Result<Plan, ObserveError> {
        let steps = parallel_map(members, |member| {
            let mut actions = wipe::etcd(&self.request, member)?;
            if is_node(member) {
                actions.extend(wipe::node(
                    &self.request.spec,
                    member,
                    &self.request.spec.pki.host_dir,
                )?);
            }
            let actions = keeping_last_copies(&self.request.spec, member, &self.members, actions)?;
            let steps = actions
                .into_iter()
                .map(|it| Step::new(&member.name, it).independent());
            Ok(Vec::from_iter(steps))
        });
        let steps = steps
            .into_iter()
            .collect::<Result<Vec<_>, ObserveError>>()?;
        Ok(Plan {
            headline: "wipe the hosts".to_owned(),
            ..stage::of_steps(steps.concat())
        })
    }

    fn unprepare(&self) -> Result<Plan, ObserveError> {
        clean::plan_after_reset(&self.request.spec, &self.prepared)
    }
}

/// A wrong address in the file must not wipe a node of another cluster.
fn ensure_one_cluster(spec: &Cluster, members: &[MemberSpec]) -> Result<(), ObserveError> {
    for master in identity::reachable(spec, spec.control_planes()) {
        let Some(ca) = master.read(Path::new(NODE_CA))? else {
            continue;
        };
        for node in spec.nodes(members) {
            if has_other_ca(&node, Some(&ca))? {
                let what = format!(
                    "{} has another Kubernetes CA than {}",
                    node.name, master.name
                );
                let fix = format!(
                    "correct the cluster file, or run kubeadm reset on {}",
                    node.name
                );
                return Err(Refusal::new(RefusalId::HostOfOtherCluster, what, fix).into());
            }
        }
        break;
    }
    Ok(())
}

/// With an outdated file, the reset would take the quorum from members that are meant to stay. A
/// cluster that does not answer has nothing to lose that way, but one that rejects the client runs.
async fn ensure_all_declared(request: &ApplyRequest) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let access = match cluster_access(request.access.clone(), Some(spec)) {
        Err(AccessError::NoCa { .. }) => return ensure_no_member_runs(spec),
        access => access?,
    };
    let members = match etcd::observe(&access).await {
        Ok(view) => view.members,
        Err(error) => {
            let Some(rejection) = error.rejection() else {
                return Ok(());
            };
            return Err(rejected_by("etcd", rejection, &error.to_string()).into());
        }
    };
    let is_declared = |listed: &_| spec.etcd_members().any(|it| is_listed_as(spec, it, listed));
    let Some(other) = members.into_iter().find(|it| !is_declared(it)) else {
        return Ok(());
    };
    let what = format!(
        "the member {} is not in the cluster file",
        other.info.display_name()
    );
    Err(Refusal::new(RefusalId::NodeUndeclared, what, "add it under members:").into())
}

/// Without etcd's CA no member can be asked. That is harmless only if none runs, as on bare hosts.
fn ensure_no_member_runs(spec: &Cluster) -> Result<(), ObserveError> {
    for member in spec.etcd_members() {
        if spec.node(member).runs("etcd")? {
            let name = &member.name;
            let what = format!(
                "etcd runs on {name}, but without its CA certificate it can't be asked for its members"
            );
            let fix = format!(
                "name that file with --cacert, or stop etcd on {name}: move its manifest out of \
                 {MANIFEST_DIR}, or stop its service"
            );
            return Err(Refusal::new(RefusalId::QuorumUnknown, what, fix).into());
        }
    }
    Ok(())
}

async fn plan_leaving(
    request: &ApplyRequest,
    members: &[MemberSpec],
) -> Result<MemberChange<phase::Phase>, ObserveError> {
    let whole = &request.spec;
    let (mut request, mut spec) = (request.clone(), whole.clone());
    spec.members.retain(|it| !members.contains(it));
    spec.absent = members.to_vec();
    request.set_spec(spec);
    request.are_absent_named = true;
    let (spec, access) = (&request.spec, request.etcd()?);
    let facts = Box::pin(observe::observe(&request)).await?;
    still_used::ensure_unused(spec, &facts, Servers::Present)?;
    check_hosts::check_leaving(&request, &facts).await?;
    let warnings = Box::pin(absent::warnings(&request, &facts)).await?;
    let view = etcd::observe_settled(&access).await?;
    ensure_user_is_accepted(&view)?;
    let phases = order::leaving(&request, &facts, &view);
    let mut change = phase::plan_all(RESET, phases, &Arc::new(request), facts, &access).await?;
    change.plan.notes.extend(warnings);
    Ok(change)
}
