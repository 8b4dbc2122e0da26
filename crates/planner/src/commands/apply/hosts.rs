//! Refuses hosts that can't join or leave, and warns of what only the leaving ones do.

use etcdha_inventory::nodes::{ClusterNodes, NodeChecks, NodeFacts};
use etcdha_model::host::{Finding, Rule};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{KubernetesVersion, MemberSpec, Refusal, RefusalId, Severity};

use super::ApplyFacts;
use super::preflight::check_programs;
use super::still_used::{self, Servers};
use crate::Planning;
use crate::guards::known::{not_collected, require_present};
use crate::request::{NodesRequest, SnapshotRequest};

/// Returns the first refusal of `apply` that applies, or else warnings for the plan.
///
/// # Errors
/// That refusal.
pub fn check(
    request: &Planning<NodesRequest>,
    observed: &ApplyFacts,
    checks: &NodeChecks,
) -> Result<Vec<String>, Refusal> {
    let (_, facts) = observed.require_nodes()?;
    for node in facts.new_nodes() {
        ensure_programs(
            checks,
            &node.member,
            facts.kubeadm.config.version().as_ref(),
        )?;
        if let Some(listed) = node.listed.as_ref().filter(|_| !node.has_joined()) {
            ensure_node_is_unused(checks, &node.member, listed)?;
        }
    }
    ensure_fit(facts, checks)?;
    if !request.inputs.addons.is_empty() && !checks.gets_kubectl {
        ensure_kubectl(facts, checks)?;
    }
    // A front end would hide whatever serves at its address already.
    if let Some((address, node)) = &checks.taken_address {
        let what = format!("something answers at {address}, as seen from {node}");
        let fix = "choose another frontend.vip; if that is your load balancer, name it under \
                   apiserver.controlPlaneEndpoint instead";
        return Err(Refusal::new(RefusalId::VipInUse, what, fix));
    }
    if let Some(why) = &checks.kube_proxy_rejection {
        let what =
            format!("kube-proxy has to restart, and its new pods could not be created\n{why}");
        let fix = "repair the admission webhook or the policy that rejects them, or exempt the \
                   namespace kube-system from it";
        return Err(Refusal::new(RefusalId::PodRejected, what, fix));
    }
    let mut warnings = check_leaving(observed, checks, Servers::Declared)?;
    warnings.extend(still_used::single_holder_warning(facts, checks));
    let declared = request.spec.kubernetes.version.as_ref();
    warnings.extend(
        facts
            .new_nodes()
            .filter_map(|node| old_kubelet_warning(checks, node, declared?)),
    );
    Ok(warnings)
}

/// Kubernetes allows that, but no run both lets a node join and upgrades it.
fn old_kubelet_warning(
    checks: &NodeChecks,
    node: &NodeFacts,
    declared: &KubernetesVersion,
) -> Option<String> {
    let name = &node.member.name;
    let [_, kubelet] = checks.programs.get(name)?;
    let kubelet = kubelet.as_ref().filter(|it| *it < declared)?;
    Some(format!(
        "{name} joins with the kubelet {kubelet}, and the file has {declared}. Run this again to upgrade it."
    ))
}

/// Like [`check`], for the absent nodes alone.
///
/// # Errors
/// One of them can't be drained or reset, or the others depend on it.
pub fn check_leaving(
    observed: &ApplyFacts,
    checks: &NodeChecks,
    servers: Servers,
) -> Result<Vec<String>, Refusal> {
    let (spec, facts) = observed.require_nodes()?;
    for absent in &facts.absent {
        let member = &absent.member;
        if absent.has_joined() {
            ensure_programs(checks, member, None)?;
        } else if let Some(listed) = &absent.listed {
            ensure_node_is_unused(checks, member, listed)?;
        }
    }
    still_used::ensure_unused(spec, facts, checks, servers)?;
    let warnings = [
        still_used::balancer_warning(spec, checks),
        last_node_warning(facts, checks),
        last_schedule_warning(facts, checks),
    ];
    Ok(warnings.into_iter().flatten().collect())
}

fn ensure_programs(
    checks: &NodeChecks,
    member: &MemberSpec,
    cluster: Option<&KubernetesVersion>,
) -> Result<(), Refusal> {
    let found = checks.programs.get(&member.name);
    let found =
        found.ok_or_else(|| not_collected(format_args!("the kubeadm of {}", member.name)))?;
    check_programs(member, found.clone(), cluster)
}

fn ensure_kubectl(facts: &ClusterNodes, checks: &NodeChecks) -> Result<(), Refusal> {
    let source = &facts.source;
    if *require_present(
        &checks.has_kubectl,
        format_args!("whether {source} has kubectl"),
    )? {
        return Ok(());
    }
    let what = format!("{source} has no kubectl to apply the add-ons");
    Err(Refusal::new(
        RefusalId::KubernetesMissing,
        what,
        "install it there",
    ))
}

/// The Node of a host that has not joined is deleted, so no kubelet may be using it. A Node stays
/// ready for up to a minute after its kubelet has gone.
fn ensure_node_is_unused(
    checks: &NodeChecks,
    member: &MemberSpec,
    listed: &ListedNode,
) -> Result<(), Refusal> {
    let name = &member.name;
    if !listed.is_ready || checks.without_kubelet.contains(name) {
        return Ok(());
    }
    let what = format!(
        "the Node {} is ready, but its kubelet was not found on {name}",
        listed.name
    );
    let fix = "correct its name, address or ssh: in the cluster file; if the Node's machine is \
               gone, wait a minute";
    Err(Refusal::new(RefusalId::NodeNameTaken, what, fix))
}

/// Refuses the errors of `node check` that `node prepare` does not correct.
fn ensure_fit(facts: &ClusterNodes, checks: &NodeChecks) -> Result<(), Refusal> {
    let is_final = |found: &&Finding| match found.rule {
        _ if found.severity != Severity::Error => false,
        Rule::PortTaken | Rule::PortClosed | Rule::ClockDiffers => true,
        Rule::NoRuntime => !checks.gets_runtime,
        Rule::CgroupDriverDiffers => facts
            .new_nodes()
            .any(|node| node.member.name == found.location),
        _ => false,
    };
    refuse_unfit(&Vec::from_iter(checks.violations.iter().filter(is_final)))
}

pub(super) fn refuse_unfit(errors: &[&Finding]) -> Result<(), Refusal> {
    let Some(first) = errors.first() else {
        return Ok(());
    };
    let lines = errors
        .iter()
        .map(|error| format!("{}: {}", error.location, error.message));
    let fix = format!("on {}: {}", first.location, first.fix);
    Err(Refusal::new(
        RefusalId::HostUnfit,
        Vec::from_iter(lines).join("\n"),
        fix,
    ))
}

/// Warns if the nodes that leave are the last ones that take pods. A node that has yet to join may
/// take their place.
fn last_node_warning(facts: &ClusterNodes, checks: &NodeChecks) -> Option<String> {
    let is_leaving = |name: &String| {
        let mut listed = facts.leaving().flat_map(|absent| &absent.listed);
        listed.any(|node| node.name == *name)
    };
    let open = &checks.open_nodes;
    let are_last = !open.is_empty() && open.iter().all(is_leaving);
    (are_last && facts.nodes.iter().all(NodeFacts::has_joined)).then(|| {
        format!(
            "No node but {} takes pods. Afterwards they have none, unless you remove a taint elsewhere.",
            open.join(", ")
        )
    })
}

/// Warns if a leaving host saves scheduled snapshots, and no host that stays is seen to.
fn last_schedule_warning(facts: &ClusterNodes, checks: &NodeChecks) -> Option<String> {
    let saving = &checks.with_schedule;
    let are_leaving = saving
        .iter()
        .all(|name| facts.leaving().any(|absent| absent.member.name == *name));
    let names: Vec<_> = saving.iter().map(ToString::to_string).collect();
    (are_leaving && !names.is_empty()).then(|| {
        format!(
            "Only {} saves scheduled snapshots. Give the members that stay a schedule with {}.",
            names.join(", "),
            SnapshotRequest::InstallSchedule { is_declared: true }
        )
    })
}
