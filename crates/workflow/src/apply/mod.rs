//! `apply`: makes a running cluster's hosts agree with the cluster file. It gives the cluster an
//! endpoint, joins the masters and workers that are missing, and removes the absent ones.
//!
//! `observe.rs` collects the facts, `preflight.rs` refuses, `order.rs` lists the phases, and
//! `stage.rs` plans each one that is not a change of etcd's members.
//!
//! Invariant: nothing that is only missing from the file is removed.

mod absent;
mod check_hosts;
mod clients;
mod endpoint;
mod facts;
mod join;
mod observe;
mod order;
mod preflight;
mod shared_files;
mod stage;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::Arc;

pub use endpoint::declare_default_endpoint;
use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_model::counted;
use etcdha_plan::{Context, Plan, WriteFile};
pub(crate) use facts::Facts;
pub use stage::Stage;
pub use verify::verify;

use crate::member::add::MemberAddRequest;
use crate::member::expected::Expected;
use crate::member::phases::MemberChange;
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
    /// The options for members that leave.
    pub remove: MemberRemoveRequest,
}

impl ApplyRequest {
    /// The context for a plan of a [`Stage`].
    pub(crate) fn context_for(&self, plan: &Plan) -> Context {
        let (mut context, named) = (self.spec.context_for(plan), plan.targets());
        let absent = self.spec.absent.iter();
        let absent = absent.filter(|it| named.contains(&(&it.name).into()));
        context.nodes.extend(self.spec.nodes(absent));
        context
    }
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
pub async fn check(request: ApplyRequest) -> Result<Checked, ObserveError> {
    let headline = format!(
        "make cluster {} agree with its file ({}, {})",
        request.spec.name,
        counted(request.spec.control_planes().count(), "master"),
        counted(request.spec.workers().count(), "worker"),
    );
    let skipped = preflight::check_access(&request.spec)?;
    let facts = Box::pin(observe::observe(&request.spec)).await?;
    let notes = preflight::check(&request.spec, &facts, &skipped)?;
    Box::pin(check_hosts::check(&request.spec, &facts)).await?;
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
        let view = etcd::observe_settled(access).await?;
        let phases = order::phases(&Arc::new(self.request), &self.facts, &view);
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
