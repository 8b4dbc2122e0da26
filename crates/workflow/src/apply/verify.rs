//! Asks at the end of `apply` whether any one master may die.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::Observation;
use etcdha_inventory::{Inventory, Part};
use etcdha_model::etcd::{ClusterError, MemberView};
use etcdha_model::request::Query;
use etcdha_model::{Topology, advice, counted};
use etcdha_planner::commands::add;
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::examine::control_plane::{ControlPlaneStatus, evaluate};
use etcdha_planner::examine::status::ClusterStatus;
use etcdha_planner::findings::{Finding, FindingId};
use etcdha_steps::Plan;
use tokio::time::{Instant, sleep};

use super::survey;
use crate::Cluster;
use crate::answering;
use crate::collect::control_plane::pinned_workloads;
use crate::collect::{Purpose, Sources, collect};
use crate::hosts::survey::Survey;
use crate::run::Run;

/// How long the new nodes get to start their pods, and the front ends to notice their apiservers.
const SETTLE: Duration = Duration::from_secs(60);

/// How long a problem must last otherwise: a busy apiserver fails a single check now and then.
const CONFIRM: Duration = Duration::from_secs(3);

const INTERVAL: Duration = Duration::from_millis(500);

const PARTS: [Part; 7] = [
    Part::Etcd,
    Part::Setups,
    Part::NextStarts,
    Part::Databases,
    Part::Runs,
    Part::Apiservers,
    Part::ControlPlane,
];

/// Begins an observation in which [`verify`] and [`dependents`] share their reads and connections.
pub fn observe_result(spec: &Cluster) -> Arc<Observation> {
    Survey::of(&[&PARTS[..], &[Part::Schedules]].concat()).begin_on_all_hosts(spec)
}

/// Begins an observation for the plan, which also serves [`verify`] if there is nothing to do.
pub fn observe_plan_and_result(spec: &Cluster) -> Arc<Observation> {
    let mut survey = survey::for_plan();
    let more = PARTS.into_iter().filter(|it| !survey.parts.contains(it));
    survey.parts.extend(Vec::from_iter(more));
    survey.begin_on_all_hosts(spec)
}

/// The state in which `apply` leaves the cluster.
pub struct Verdict {
    /// A sentence on the members and apiservers that were seen to work.
    pub summary: String,
    /// It is `None` if the cluster has no apiserver.
    pub control_plane: Option<ControlPlaneStatus>,
    /// The members and apiservers that are down. The problems of a control plane include them.
    outages: Vec<Finding>,
    /// The stacked members that could still bootstrap a second cluster.
    due_restarts: Vec<Finding>,
}

impl Verdict {
    /// Returns all that is wrong, also for an etcd without Kubernetes.
    pub fn problems(&self) -> &[Finding] {
        self.control_plane
            .as_ref()
            .map_or(&self.outages, |status| &status.problems)
    }

    /// Counts a restart that is still due as a problem, unless this plan has said that it would be
    /// left. A plan knows nothing of a member that was down, or of a node that was cordoned later.
    pub fn require_restarts_of(&mut self, plan: &Plan) {
        let is_announced = |due: &Finding| plan.notes.iter().any(|it| it.contains(&due.message));
        if let Some(status) = &mut self.control_plane {
            let unexpected = self.due_restarts.drain(..).filter(|due| !is_announced(due));
            status.problems.extend(unexpected);
        }
    }
}

fn due_restarts(spec: &Cluster, inventory: &Inventory) -> Vec<Finding> {
    let view = inventory.etcd.known();
    let view = view.filter(|_| spec.topology == Topology::Stacked);
    view.map(|view| add::due_restarts(view, &inventory.member_configs()))
        .unwrap_or_default()
}

fn summary(name: &str, inventory: &Inventory) -> String {
    let view = inventory.etcd.known();
    let members = view.map_or(&[][..], |view| &view.members);
    let releases: BTreeSet<_> = members.iter().filter_map(MemberView::release).collect();
    let releases = Vec::from_iter(releases.iter().map(|release| format!(" {release}")));
    let apiservers = inventory.apiserver_rows();
    let ready = apiservers.iter().filter(|row| row.ready.is_ok()).count();
    let of_apiservers = match apiservers.len() {
        0 => String::new(),
        all => format!(" and {ready} of {} ready", counted(all, "apiserver")),
    };
    format!(
        "Cluster {name} runs etcd{}, with {} of {} healthy{of_apiservers}.",
        releases.join(" and"),
        members.iter().filter(|member| member.is_healthy()).count(),
        counted(members.len(), "member"),
    )
}

fn outages(etcd: &ClusterStatus, inventory: &Inventory) -> Vec<Finding> {
    let members = etcd
        .members
        .iter()
        .filter(|it| it.unhealthy_reason.is_some());
    let members = members.map(|row| {
        let message = format!("the etcd member of {} is down", row.label());
        Finding::new(FindingId::MemberDown, message)
    });
    let apiservers = inventory
        .apiserver_rows()
        .iter()
        .filter(|row| row.ready.is_err());
    let apiservers = apiservers.map(|row| {
        let message = format!("the apiserver of {} is not ready", row.node);
        Finding::new(FindingId::ApiserverDown, message)
    });
    members
        .chain(apiservers)
        .map(|outage| outage.with_fix(advice!("{} says what to do", Query::Status)))
        .collect()
}

/// Evaluates the control plane as `status` does. A member or an apiserver that is down is a problem
/// even if the others would outlive another failure.
///
/// # Errors
/// No member of etcd answers.
pub async fn verify(
    spec: &Cluster,
    access: &ClusterAccess,
    run: &Run,
    has_changed: bool,
) -> Result<Verdict, ClusterError> {
    let begin = Instant::now();
    let sources = Sources {
        run: Some(run),
        ..Sources::new(Purpose::Verdict, Some(spec), access)
    };
    let is_up = |master| spec.host(master).login_error().is_none();
    let may_settle = has_changed && spec.control_planes().all(is_up);
    let timeout = if may_settle { SETTLE } else { CONFIRM };
    loop {
        let inventory = collect(sources, &PARTS).with_etcd()?;
        let etcd = ClusterStatus::of(&inventory);
        let facts = etcd.as_ref().zip(inventory.control_plane.known());
        let mut control_plane = facts.map(|(etcd, facts)| evaluate(spec, etcd, facts));
        let outages = etcd
            .map(|etcd| outages(&etcd, &inventory))
            .unwrap_or_default();
        let is_final = if let Some(status) = &mut control_plane {
            status.problems.extend_from_slice(&outages);
            (status.problems.is_empty() && !status.has_unanswered) || begin.elapsed() > timeout
        } else {
            outages.is_empty() || begin.elapsed() > CONFIRM
        };
        if is_final {
            return Ok(Verdict {
                summary: summary(&spec.name, &inventory),
                control_plane,
                outages,
                due_restarts: due_restarts(spec, &inventory),
            });
        }
        sleep(INTERVAL).await;
        spec.hosts.forget_answers();
    }
}

/// Returns a warning for each setting of a workload that names a master, or for the failure to look.
pub async fn dependents(spec: &Cluster, timeout: Duration) -> Vec<String> {
    if shared_endpoint(spec).is_none() {
        return Vec::new();
    }
    let found = match answering::find_source(spec, &answering::reachable(spec), timeout).await {
        Ok((.., access)) => pinned_workloads(spec, &access)
            .await
            .map_err(|error| error.to_string()),
        Err(_) => Err("no apiserver can be used".to_owned()),
    };
    found.unwrap_or_else(|why| {
        vec![format!(
            "the settings of DaemonSets and Deployments were not checked: {why}"
        )]
    })
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{POD, add_apiservers, inventory, spec_of, view};

    use super::*;

    #[test]
    fn the_summary_counts_only_what_was_seen_to_work() {
        let mut found = inventory(&spec_of(3), view(&[(1, true), (2, false), (3, true)]), POD);
        add_apiservers(&mut found, 3);
        found.apiservers.known_mut().unwrap()[1].ready = Err("it is down".to_owned());
        assert_eq!(
            summary("prod", &found),
            "Cluster prod runs etcd 3.5.16, with 2 of 3 members healthy and 2 of 3 apiservers ready."
        );
    }
}
