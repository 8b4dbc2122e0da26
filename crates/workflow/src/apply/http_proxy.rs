//! Extends `NO_PROXY` for the kubelets that would send requests for the API to an HTTP proxy.
//!
//! The proxy can't reach a name that exists only on the nodes, and need not know the new masters.
//! The value is changed in the file that sets it, so that the operator's later edits of that file
//! still take effect.

use std::collections::BTreeMap;
use std::time::Duration;

use etcdha_host::node::Node;
use etcdha_host::{kubeadm, parallel_map};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_manifest::proxy_variables::bypass;
use etcdha_model::systemd::variables;
use etcdha_planner::commands::apply::http_proxy::{direct_hosts, edit};
use etcdha_steps::{Action, Step};

use crate::hosts::kubelet;
use crate::{Cluster, ObserveError};

const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the kubelets' units, and plans their edits. The kubelets restart in later phases.
pub(super) fn plan(spec: &Cluster, facts: &ClusterNodes) -> Result<Vec<Step>, ObserveError> {
    let steps = parallel_map(&facts.nodes, |node| {
        let hosts = direct_hosts(spec, facts, node);
        let has_proxy = !node.has_joined() || !node.kubelet.proxy_variables.is_empty();
        if hosts.is_empty() || !has_proxy {
            return Ok(None);
        }
        let host = spec.node(&node.member);
        let service = kubelet::service(&host)?;
        let mut environment = inherited(&host, node)?;
        environment.extend(service.environment());
        let edit = bypass(&environment, &hosts).map(|change| edit(&service, &change));
        Ok(edit.map(|file| Step::new(&node.member.name, Action::WriteFile(file)).independent()))
    });
    steps.into_iter().filter_map(Result::transpose).collect()
}

/// The variables that the kubelet has without its unit, as by systemd's `DefaultEnvironment=`.
fn inherited(host: &Node, node: &NodeFacts) -> Result<BTreeMap<String, String>, ObserveError> {
    if node.has_joined() {
        return Ok(node.kubelet.proxy_variables.clone());
    }
    let command = ["systemctl", "show-environment"];
    let text = kubeadm::output(&host.host, &command, SYSTEMCTL_TIMEOUT)?;
    Ok(variables(&text))
}
