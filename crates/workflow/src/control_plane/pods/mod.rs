//! Finds out on the masters why a pod of the control plane does not work.
//!
//! This needs neither etcd nor an apiserver, so it also works while both are down. `observe.rs`
//! reads the hosts, and `evaluate.rs` names at most one cause for each pod.

mod evaluate;
mod observe;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use etcdha_host::node::pod_log::Reason;
use etcdha_host::parallel_map;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::NodeName;

use crate::apiserver::status::ApiserverRow;
use crate::findings::{Finding, FindingId};
use crate::{Cluster, node};

/// What a master's host shows about its control plane.
#[derive(Clone, Debug)]
struct MasterPods {
    name: NodeName,
    /// The pods that this host should run. A host that has yet to become a master has none.
    pods: Vec<PodFacts>,
    /// True if systemd is not going to start the kubelet.
    is_kubelet_stopped: bool,
}

#[derive(Clone, Debug)]
struct PodFacts {
    component: Component,
    manifest: Manifest,
    process: Process,
    /// What the pod has logged. It is only read if the pod does not work.
    logged: Option<Reason>,
    /// What the kubelet has logged about a pod that does not run.
    kubelet_logged: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Manifest {
    Valid(PathBuf),
    Missing,
    /// The file has the pod's name, and can't be parsed for this reason.
    Invalid(PathBuf, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Process {
    Runs,
    /// It runs, but not as a pod, so it needs no manifest.
    RunsAsService,
    Absent,
    /// The host is only mounted.
    Unknown,
}

/// Diagnoses the pods on every master that can be reached. `apiservers` are the answers of the
/// apiservers, as far as they were asked.
pub(crate) fn diagnose(spec: &Cluster, apiservers: &[ApiserverRow]) -> Vec<Finding> {
    let nodes = node::identity::reachable(spec, spec.control_planes());
    let observed = parallel_map(&nodes, |node| {
        let mut rows = apiservers.iter();
        let is_unready = rows.any(|row| row.node == node.name.as_str() && row.ready.is_err());
        observe::observe(node, is_unready)
    });
    let mut masters = Vec::new();
    let mut unchecked = Vec::new();
    for (node, facts) in nodes.iter().zip(observed) {
        match facts {
            Ok(facts) => masters.push(facts),
            Err(error) => {
                let name = &node.name;
                let cause = &error.source;
                let message = format!("the pods of {name} were not checked: {error}: {cause}");
                unchecked.push(Finding::new(FindingId::KubernetesNotChecked, message));
            }
        }
    }
    let are_all_seen = masters.len() == spec.control_planes().count();
    let mut findings = evaluate::evaluate(&masters, are_all_seen);
    tracing::debug!(
        findings = findings.len(),
        "diagnosed the control plane's pods"
    );
    findings.append(&mut unchecked);
    findings
}
