//! Finds an upgrade of Kubernetes that is unfinished, or that the cluster file does not know of.

use std::collections::BTreeMap;

use etcdha_inventory::Inventory;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{KubernetesVersion, advice, some_of};

use crate::findings::{Finding, FindingId};

pub(super) fn findings(inventory: &Inventory) -> Vec<Finding> {
    let mut apiservers: BTreeMap<KubernetesVersion, Vec<String>> = BTreeMap::new();
    for row in inventory.apiserver_rows() {
        if let Some(release) = row.version.as_ref().and_then(|it| it.parse().ok()) {
            apiservers
                .entry(release)
                .or_default()
                .push(row.node.clone());
        }
    }
    let Some((newest, _)) = apiservers.last_key_value() else {
        return Vec::new();
    };
    let kubelets = inventory
        .control_plane
        .known()
        .map(|it| &it.kubelet_releases);
    let programs = [("apiserver", Some(&apiservers)), ("kubelet", kubelets)];
    let mut others = Vec::new();
    for (program, releases) in programs {
        for (release, nodes) in releases
            .into_iter()
            .flatten()
            .filter(|(it, _)| *it != newest)
        {
            let nodes = some_of(nodes.iter().map(String::as_str));
            others.push(format!("the {program} of {nodes} has {release}"));
        }
    }
    let declared = inventory
        .declared
        .as_ref()
        .and_then(|it| it.kubernetes.version.as_ref());
    let mut found = Vec::new();
    if !others.is_empty() {
        let message = format!("Kubernetes runs {newest}, but {}", others.join(", and "));
        let fix = advice!(
            "with the newest release as kubernetes.version, finish the upgrade: {}",
            WorkflowRequest::Apply
        );
        found.push(Finding::new(FindingId::KubernetesReleasesDiffer, message).with_fix(fix));
    }
    if let Some(declared) = declared.filter(|declared| *declared < newest) {
        let message = format!("the cluster file says Kubernetes {declared}, but it runs {newest}");
        let fix = advice!(
            "set kubernetes.version to {newest}, and run {}",
            WorkflowRequest::Apply
        );
        found.push(Finding::new(FindingId::KubernetesReleaseNotInFile, message).with_fix(fix));
    }
    found
}
