//! `apply` for a cluster file without masters: an etcd that serves other programs than Kubernetes.
//!
//! It has the phases that an external etcd has in any cluster, and none of those for nodes.

use std::sync::Arc;

use etcdha_host::node::check::evaluate;
use etcdha_host::stat;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_model::request::{Backup, WorkflowRequest};
use etcdha_model::{MemberSpec, NodeName, counted};
use etcdha_planner::commands::apply::defaults::Defaults;
use etcdha_planner::commands::apply::etcd_changes::postponed;
use etcdha_planner::commands::apply::stage::Stage;
use etcdha_planner::commands::apply::{ApplyFacts, create, etcd_only, order};

use super::create::{Creation, etcd};
use super::{ApplyRequest, Course, Planned, absent, declare, fields, observe, phase};
use crate::answering;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::member::phases::MemberChange;
use crate::node::check::{SlowProbes, observe_hosts};
use crate::receipts::APPLY;
use crate::{Cluster, ObserveError, maintenance};

/// Without TLS, or with a CA on the operator's machine, nothing shows that the hosts were reinstalled.
fn starts_empty_note() -> String {
    format!(
        "The cluster starts empty. To start from a backup, run {} instead.",
        WorkflowRequest::restore(Backup::by_default())
    )
}

/// Plans the creation of the cluster, or else its changes.
pub(super) async fn plan(
    mut request: ApplyRequest,
    unreachable: &[MemberSpec],
) -> Result<Planned, ObserveError> {
    let spec = request.spec.clone();
    let reachable = spec.etcd_members().filter(|it| !unreachable.contains(it));
    let mut hosts = etcd::observe_some(&spec, reachable)?;
    let size = counted(spec.etcd_members().count(), "member");
    if etcd_only::is_creation_due(&spec, &hosts, unreachable)? {
        let holder = holder_of_missing_ca(&spec)?;
        etcd_only::ensure_first_use(holder.as_ref(), request.is_ca_pending)?;
        check_bare_hosts(&mut request, &mut hosts)?;
        request.declare_brought_back()?;
        let spec = request.spec.clone();
        let bare = etcd::creation_facts(&request, &hosts);
        let (creation, _) = Box::pin(Creation::plan(request, bare)).await?;
        let mut plan = creation.plan.clone();
        plan.headline = format!(
            "create cluster {} ({size}, etcd {})",
            spec.name, spec.etcd.version
        );
        plan.differences.push(starts_empty_note());
        let course = Course::Create(Box::new(creation));
        return Ok(Planned { plan, spec, course });
    }
    request.declare_brought_back()?;
    let change = Box::pin(plan_change(request, false)).await?;
    let mut plan = change.plan.clone();
    plan.headline = format!("make cluster {} agree with its file ({size})", spec.name);
    let course = Course::Change(Box::new(change));
    Ok(Planned { plan, spec, course })
}

/// Returns the host on which the cluster file expects the CA, if no host has it.
fn holder_of_missing_ca(spec: &Cluster) -> Result<Option<NodeName>, ObserveError> {
    let certificate = ca_files(&spec.pki).cert;
    let Some((holder, _)) = on_node(spec, &certificate) else {
        return Ok(None);
    };
    let is_there = stat::has_content(spec.hosts.resolve(&certificate))?;
    Ok((!is_there).then_some(holder))
}

/// Plans for a cluster that runs.
pub(crate) async fn plan_change(
    request: ApplyRequest,
    is_new: bool,
) -> Result<MemberChange<phase::Phase>, ObserveError> {
    let spec = &request.spec;
    let access = request.etcd()?;
    if request.interrupted.is_some() {
        // This waits for the member whose turn it was.
        maintenance::observe(&request.rolling(), &access).await?;
    }
    let hosts = observe::etcd_hosts(spec, &answering::reachable(spec))?;
    let absent = absent::without_kubernetes(&request)?;
    let observed = ApplyFacts::new(request.collect_members(&order::NEEDS, &access)?, None);
    let differing_fields = fields::check(&request, &observed, is_new)?;
    let ordering = request.ordering(is_new);
    let options = request.rolling().options();
    let mut phases = if request.is_restoring {
        // A rebuild has set up the members itself, and leaves their former hosts alone.
        vec![order::Work::Nodes(Stage::Schedule)]
    } else {
        order::of_etcd_only(&ordering, &options, &observed.inventory, &hosts, &absent)?
    };
    if !is_new && request.declaration.is_some() {
        phases.insert(0, order::Work::Nodes(Stage::Declare));
    }
    let mut later = Vec::new();
    if ordering.add.existing.no_restart {
        later = postponed(&ordering, &options, &observed.inventory, false)?;
    }
    let mut change = phase::plan_all(APPLY, phases, &Arc::new(request), observed, &access).await?;
    change.plan.postponed = [later, differing_fields].concat();
    Ok(change)
}

/// Checks the hosts of a new cluster, and completes the request with what they show.
fn check_bare_hosts(
    request: &mut ApplyRequest,
    hosts: &mut [EtcdHost],
) -> Result<(), ObserveError> {
    let releases = etcd::add_preparations(request, &mut hosts.to_vec())?;
    let release = etcd_only::common_release(&releases)?;
    let mut spec = request.spec.clone();
    let defaults = Defaults {
        release: release.filter(|release| *release != spec.etcd.version),
        settings: etcd::default_settings(&spec, hosts)?,
        ..Defaults::default()
    };
    let needs_ca = spec.etcd.has_tls();
    request.declaration = declare::declare(&mut spec, &request.file, needs_ca, defaults)?;
    request.set_spec(spec);
    // Only now is it known which host is going to have the CA's key.
    etcd::add_preparations(request, hosts)?;
    let spec = &request.spec;
    create::check_etcd(spec, hosts, request.add.allow_two)?;
    // The members of an interrupted run have taken their ports already.
    if hosts.iter().all(|host| host.environment.is_none()) {
        let names = Vec::from_iter(hosts.iter().map(|host| host.member.name.clone()));
        let observed = observe_hosts(spec, &names, SlowProbes::None)?;
        etcd_only::ensure_fit(&evaluate(&observed.checked))?;
    }
    request.check_backup_hosts()
}
