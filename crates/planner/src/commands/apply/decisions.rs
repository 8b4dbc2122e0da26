//! Logs why a phase of `apply` has steps or none, for `-v`.

use std::collections::BTreeSet;

use etcdha_steps::{Plan, Target};

use super::stage::Stage;
use crate::Planning;
use crate::request::NodesRequest;

/// The steps are only counted. Their lines are in the plan, which `-v` prints in full.
pub(super) fn log(stage: &Stage, request: &Planning<NodesRequest>, plan: &Plan) {
    let phase = stage.headline();
    if !plan.is_empty() {
        let targets = plan.targets();
        tracing::info!(
            phase,
            because = lack(stage),
            on = ?BTreeSet::from_iter(targets.iter().map(Target::name)),
            steps = plan.steps.len(),
            "the phase is due"
        );
    } else if let Some(because) = not_asked_for(stage, request) {
        tracing::info!(phase, because, "skipping the phase");
    } else {
        tracing::info!(
            phase,
            needed_if = lack(stage),
            warnings = plan.warnings().count(),
            "the phase has nothing to do"
        );
    }
}

/// Returns the option or the field without which a phase has no work.
fn not_asked_for(stage: &Stage, request: &Planning<NodesRequest>) -> Option<&'static str> {
    let spec = &request.spec;
    Some(match stage {
        Stage::Packages if request.packages.is_none() => "no packages were given",
        Stage::Frontend | Stage::OwnApiserver if spec.frontend.vip.is_none() => {
            "the file has no frontend.vip"
        }
        Stage::Proxy if spec.frontend.proxy.program.is_none() => "the file has no frontend.proxy",
        Stage::Addons if spec.addons.is_empty() => "the file has no addons",
        Stage::Schedule if spec.backup.is_none() => "the file has no backup",
        _ => return None,
    })
}

/// Returns what gives a phase its work.
fn lack(stage: &Stage) -> &'static str {
    match stage {
        Stage::Packages => "a host lacks programs or images of the packages",
        Stage::Preflight => "a master has yet to get its control plane",
        Stage::Prepare => "a host that joins lacks settings of the kernel or the runtime",
        Stage::Declare => "the file lacks a default that other commands must know",
        Stage::RecordRemovals(_) => "the removal of an absent node is not recorded",
        Stage::DeleteNodes => "a host that is gone still has a Node",
        Stage::Configure => "kubeadm-config or a master lacks the endpoint, a name or a setting",
        Stage::BypassProxy => "a kubelet would send its requests for the API to an HTTP proxy",
        Stage::KubeProxy => "kube-proxy would not work with the front end or the endpoint",
        Stage::Frontend | Stage::OwnApiserver => "a node's front end is missing or outdated",
        Stage::Clients { .. } => "a kubeconfig or a ConfigMap lacks the endpoint or the masters",
        Stage::Join => "a host of the file is no node",
        Stage::ControlPlane => "a master of the file has no control plane",
        Stage::Proxy => "a host's proxy differs from frontend.proxy",
        Stage::Addons => "an add-on's file differs from the one that was last applied",
        Stage::SpreadDns => "all pods of cluster DNS are on one master",
        Stage::RestoreApiservers => "a killed run has left an apiserver drained",
        Stage::Drain(_) | Stage::Reset(_) => "an absent host is still a node",
        Stage::Departures(_) => "an absent host of etcd still has jobs or keys",
        Stage::Components => "a component's flags, volumes or files differ from the file",
        Stage::Encryption => "an apiserver does not encrypt, or a Secret is stored in plain text",
        Stage::MemberCertificates => "a member's certificate lacks a name of the file",
        Stage::Upgrade(_) => "a part of the cluster is older than kubernetes.version",
        Stage::Schedule => "a host's backup job differs from the file",
    }
}
