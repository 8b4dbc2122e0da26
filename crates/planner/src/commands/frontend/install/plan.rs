//! Plans the installation on all selected nodes.

use std::collections::BTreeSet;

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_model::{Refusal, RefusalId, counted};
use etcdha_steps::Plan;

use super::InstallRequest;
use super::deployment::Deployment;
use super::node_files::selected_nodes;
use super::node_plan::{NodePlanner, NodeRole};
use super::preflight::{ensure_distinct_roots, select_ca};
use crate::frontend_files;

/// Plans what is missing, or refuses.
///
/// # Errors
/// A [`Refusal`]: `no-services`, `endpoint-port-differs`, `host-root-missing`, `hosts-share-root`,
/// `no-apiserver-ca`, `apiserver-ca-differs`, `front-end-file-foreign`, `hosts-name-taken`,
/// `hosts-block-torn`, `host-unfit`.
pub fn plan(
    request: &InstallRequest,
    nodes: &[FrontEndHost],
    ca: Option<&str>,
) -> Result<Plan, Refusal> {
    plan_with_ca(request, nodes, || select_ca(nodes, ca))
}

/// As [`plan`], with the CA that `ca` returns.
pub(crate) fn plan_with_ca(
    request: &InstallRequest,
    nodes: &[FrontEndHost],
    ca: impl FnOnce() -> Result<String, Refusal>,
) -> Result<Plan, Refusal> {
    let frontend = request.spec.node_frontend();
    if frontend.services.is_empty() {
        let what = "The cluster file has no virtual address, or no control plane of its family.";
        let fix = format!("set frontend.vip, such as {}", etcdha_model::DEFAULT_VIP);
        return Err(Refusal::new(RefusalId::NoServices, what, fix));
    }
    if let Some(refusal) = frontend_files::port_differs(&request.spec) {
        return Err(refusal);
    }
    let selected = selected_nodes(request, nodes);
    ensure_distinct_roots(&selected)?;
    let ca = ca()?;
    let mut steps = Vec::new();
    let (mut notes, mut kinds) = (Vec::new(), BTreeSet::new());
    for (node, member) in &selected {
        let role = NodeRole::of(request, node, member, nodes);
        let planner = NodePlanner {
            request,
            node,
            member,
            role,
            deployment: Deployment::of(request, node, nodes),
            ca: &ca,
        };
        kinds.extend(role.balances.then_some(planner.deployment.kind.as_str()));
        if let Some((path, program)) = node.program.as_ref().filter(|_| role.balances) {
            program.ensure_installable(&node.name, path)?;
        }
        let before = steps.len();
        planner.steps(&mut steps)?;
        tracing::info!(
            node = %node.name,
            ?role,
            kind = planner.deployment.kind.as_str(),
            steps = steps.len() - before,
            "planned the node's front end"
        );
        planner.notes(steps.len() > before, &mut notes);
        let note = planner.deployment.default_note();
        let note = note.filter(|note| role.balances && !notes.contains(note));
        notes.extend(note);
    }
    let vips: Vec<_> = frontend.services.keys().map(ToString::to_string).collect();
    let by = if kinds.is_empty() {
        String::new()
    } else {
        format!(", by {}", Vec::from_iter(kinds).join(" and "))
    };
    Ok(Plan {
        command: "frontend install".into(),
        headline: format!(
            "balance {} on {} of cluster {}{by}",
            vips.join(" and "),
            counted(selected.len(), "node"),
            request.spec.name
        ),
        steps,
        checked: Vec::new(),
        notes,
        ..Plan::default()
    })
}
