//! `apply`: makes a running cluster's hosts agree with the cluster file. It gives the cluster an
//! endpoint, and joins the masters and workers that are missing.
//!
//! `observe.rs` collects the facts, `preflight.rs` refuses, and `stage.rs` plans each phase that is
//! not a change of etcd's members. ARCHITECTURE.md explains their order.
//!
//! Invariant: nothing that is only missing from the file is removed.

mod clients;
mod endpoint;
mod facts;
mod join;
mod new_hosts;
mod observe;
mod preflight;
mod shared_files;
mod stage;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::Arc;

pub use endpoint::declare_default_endpoint;
use etcdha_clients::etcd::{self, ClusterAccess, ClusterView};
use etcdha_model::{MemberSpec, counted};
use etcdha_plan::WriteFile;
pub(crate) use facts::Facts;
pub use stage::Stage;
pub use verify::verify;

use crate::cluster::declared_members::is_listed_as;
use crate::member::add::{MemberAddRequest, is_restart_due};
use crate::member::expected::Expected;
use crate::member::phases::{MemberChange, Phase};
use crate::member::remove::MemberRemoveRequest;
use crate::{Cluster, ObserveError};

/// The command's name in plans and receipts.
const COMMAND: &str = "apply";

/// The parameters of `apply`.
#[derive(Clone, Debug)]
pub struct ApplyRequest {
    /// The cluster file, with the default endpoint if it needs one.
    pub spec: Cluster,
    /// The edit that puts that endpoint into the file.
    pub declaration: Option<WriteFile>,
    /// Preflight checks of kubeadm whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// The options for new etcd members.
    pub add: MemberAddRequest,
    /// The options for the member of a master that was reinstalled.
    pub remove: MemberRemoveRequest,
}

/// A request whose hosts and Kubernetes objects have passed the checks.
pub struct Checked {
    request: ApplyRequest,
    facts: Facts,
    headline: String,
    notes: Vec<String>,
}

/// Checks the hosts and Kubernetes, and changes nothing.
///
/// # Errors
/// Facts can't be collected, or they are refused.
pub async fn check(mut request: ApplyRequest) -> Result<Checked, ObserveError> {
    let headline = format!(
        "make cluster {} agree with its file ({}, {})",
        request.spec.name,
        counted(request.spec.control_planes().count(), "master"),
        counted(request.spec.workers().count(), "worker"),
    );
    let skipped = preflight::check_hosts(&mut request.spec)?;
    let facts = Box::pin(observe::observe(&request.spec)).await?;
    let notes = preflight::check(&request.spec, &facts, &skipped)?;
    Box::pin(new_hosts::check(&request.spec, &facts)).await?;
    Ok(Checked {
        request,
        facts,
        headline,
        notes,
    })
}

impl Checked {
    /// Plans all phases, and changes nothing.
    ///
    /// # Errors
    /// etcd can't be observed, or any phase is refused.
    pub async fn plan(self, access: &ClusterAccess) -> Result<MemberChange, ObserveError> {
        let view = etcd::observe(access).await?;
        let phases = phases(&Arc::new(self.request), &self.facts, &view);
        let expected = Expected {
            control_plane: Some(self.facts),
            ..Expected::default()
        };
        let planning = MemberChange::plan_from(expected, COMMAND, phases, Vec::new(), access);
        let mut change = planning.await?;
        change.plan.headline = self.headline;
        change.plan.notes.splice(0..0, self.notes);
        Ok(change)
    }
}

fn phases(request: &Arc<ApplyRequest>, facts: &Facts, view: &ClusterView) -> Vec<Phase> {
    let spec = &request.spec;
    let stage = |stage| Phase::Apply(Arc::clone(request), stage);
    let before = [
        Stage::Declare,
        Stage::Prepare,
        Stage::Configure,
        Stage::Frontend,
        Stage::Clients,
        Stage::Join,
    ];
    let mut phases = Vec::from(before.map(stage));
    let mut add = request.add.clone();
    for node in facts.masters() {
        match membership(spec, view, &node.member) {
            Some(is_healthy) if is_healthy || node.has_etcd || node.has_apiserver() => continue,
            // Its host was reinstalled.
            Some(_) => phases.push(Phase::Remove(request.remove.for_member(&node.member.name))),
            None => {}
        }
        add.names.push(node.member.name.clone());
    }
    let (receipts, backups) = (&add.existing.receipts, &add.backup_dir);
    let grows = !add.names.is_empty();
    let restarts = !add.existing.no_restart
        && facts.masters().count() > 2
        && (grows || is_restart_due(spec, view, receipts, backups));
    let restart = MemberAddRequest {
        names: facts.masters().map(|it| it.member.name.clone()).collect(),
        ..add.clone()
    };
    (add.existing.no_restart, add.existing.restart_follows) = (true, restarts);
    phases.extend(grows.then_some(Phase::Add(add)));
    phases.extend([Stage::ControlPlane, Stage::OwnApiserver].map(stage));
    phases.extend(restarts.then_some(Phase::Add(restart)));
    phases
}

/// Whether a node's member is healthy; `None` if it does not vote.
fn membership(spec: &Cluster, view: &ClusterView, member: &MemberSpec) -> Option<bool> {
    let mut voters = view.voters();
    let listed = voters.find(|it| is_listed_as(spec, member, it));
    listed.map(etcd::MemberView::is_healthy)
}
