//! `reset`: takes hosts back to bare.
//!
//! While a master stays, the others leave its cluster as absent nodes do. Otherwise the cluster ends,
//! and each host is only wiped, which needs neither etcd nor an apiserver.
//!
//! Invariant: etcd's data is set aside, never deleted.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_engine::{Context, Events};
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::nodes::{NODE_CA, NodeChecks};
use etcdha_inventory::{EtcdProcess, Fact, Inventory, Part};
use etcdha_model::etcd::ErrorClass;
use etcdha_model::{MemberSpec, NodeName, counted};
use etcdha_planner::commands::apply::reset::{
    ensure_all_declared, ensure_all_members, ensure_one_cluster,
};
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::apply::wipe::all_hosts;
use etcdha_planner::commands::apply::{hosts, order};
use etcdha_steps::{KUBELET_CONF, Plan};

use super::observe::{self, has_other_ca};
use super::{ApplyRequest, check_hosts, observation, phase, preflight, wipe};
use crate::ObserveError;
use crate::hosts::etcd_access::{AccessError, cluster_access};
use crate::hosts::identity;
use crate::member::phases::MemberChange;
use crate::node::clean::{self, Prepared};
use crate::receipts::RESET;
use crate::run::phases::{Phase, Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};

/// A reset, planned.
pub struct Reset {
    /// The steps of all phases.
    pub plan: Plan,
    /// True if etcd has data that this reset puts out of use, or loses a copy of.
    pub has_data: bool,
    /// True if no master stays.
    pub ends_cluster: bool,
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
    /// Facts can't be collected, or any phase is refused.
    pub async fn plan(request: ApplyRequest, names: &[NodeName]) -> Result<Self, ObserveError> {
        let spec = &request.spec;
        let _observation = observation(spec);
        let is_named = |it: &&MemberSpec| names.is_empty() || names.contains(&it.name);
        let members: Vec<_> = spec.members.iter().filter(is_named).cloned().collect();
        identity::ensure_running(spec, &members)?;
        preflight::ensure_can_run(spec, &members)?;
        ensure_one_cluster(&compare_cas(&request, &members)?)?;
        let (mut has_data, mut is_used) = (false, false);
        for member in &members {
            let node = spec.node(member);
            has_data |= wipe::member(&request, member)?.is_some_and(|it| it.installed.has_data);
            is_used |= has_data || stat::exists(node.path(KUBELET_CONF))?;
        }
        let ends = spec.control_planes().all(|it| members.contains(it));
        let leave = if ends {
            ensure_all_members(spec, &members, has_data)?;
            ensure_all_declared(spec, &observe_members(&request).await?)?;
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
            ends_cluster: ends,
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

    /// Applies the phases, and leaves the run open.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused after all.
    pub async fn apply<'r>(
        mut self,
        mut run: ActiveRun<'r>,
        events: &dyn Events,
    ) -> Result<ActiveRun<'r>, RunError> {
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
        Ok(run)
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
        let request = &self.request;
        let spec = &request.spec;
        let hosts = parallel_map(members, |member| {
            wipe::observe(request, member, true, &spec.pki.host_dir, &self.members)
        });
        let mut wiping = BTreeMap::new();
        for (member, host) in members.iter().zip(hosts) {
            wiping.insert(member.name.clone(), host?);
        }
        Ok(all_hosts(spec, &wiping, request.remove.wait_seconds))
    }

    fn unprepare(&self) -> Result<Plan, ObserveError> {
        clean::plan_after_reset(&self.request.spec, &self.prepared)
    }
}

/// Finds out whether one of these hosts has another CA than the first master.
fn compare_cas(request: &ApplyRequest, members: &[MemberSpec]) -> Result<NodeChecks, ObserveError> {
    let spec = &request.spec;
    let mut checks = NodeChecks::default();
    for master in identity::reachable(spec, spec.control_planes()) {
        let Some(ca) = master.read(Path::new(NODE_CA))? else {
            continue;
        };
        for node in spec.nodes(members) {
            if has_other_ca(&node, Some(&ca))? {
                checks
                    .foreign
                    .get_or_insert((node.name, master.name.clone()));
            }
        }
        break;
    }
    Ok(checks)
}

/// Asks etcd for its members. Without a CA for that, it looks for their processes instead.
pub(super) async fn observe_members(request: &ApplyRequest) -> Result<Inventory, ObserveError> {
    let spec = &request.spec;
    let mut inventory = request.empty_inventory();
    match cluster_access(request.access.clone(), Some(spec)) {
        Err(AccessError::NoCa { .. }) => {
            for node in spec.nodes(spec.etcd_members()) {
                let process = node.processes("etcd")?.first().map(|process| EtcdProcess {
                    pid: process.pid,
                    started: process.started,
                    changed: None,
                });
                if let Some(host) = inventory.host_mut(&node.name) {
                    host.process = process.map_or(Fact::Absent, Fact::Known);
                }
            }
        }
        access => {
            let observed = etcd::observe(&access?).await;
            if let Err(error) = &observed {
                inventory.etcd_error_class = ErrorClass::of(error.rejection());
            }
            inventory.etcd = Fact::of(observed.map(Some));
        }
    }
    Ok(inventory)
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
    let access = request.etcd()?;
    let facts = Box::pin(observe::observe(&request)).await?;
    let (mut observed, checks) =
        Box::pin(check_hosts::survey(&request, &facts, Servers::Present)).await?;
    let warnings = hosts::check_leaving(&observed, &checks, Servers::Present)?;
    observed.inventory = request.collect_members(&[Part::Etcd], &access)?;
    let phases = order::of_reset(&observed)?;
    let mut change = phase::plan_all(RESET, phases, &Arc::new(request), observed, &access).await?;
    change.plan.notes.extend(warnings);
    Ok(change)
}
