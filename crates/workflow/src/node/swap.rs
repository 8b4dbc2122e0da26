//! Finds out whether the kubelet that a bare host is going to get accepts swap.

use etcdha_host::files::{self, FileError};
use etcdha_host::node::check::{CheckedHost, configured_swap_policy, swap_policy_of};
use etcdha_model::host::SwapPolicy;

use crate::Cluster;
use crate::hosts::files::if_readable;
use crate::hosts::identity;

/// Lets the hosts that have not joined keep their swap if the cluster's kubelets accept it.
pub(super) fn expect_cluster_policy(
    spec: &Cluster,
    hosts: &mut [CheckedHost],
) -> Result<(), FileError> {
    let mut bare = Vec::from_iter(hosts.iter_mut().map(|host| &mut host.facts));
    bare.retain(|facts| {
        let sources = [&facts.swaps, &facts.fstab_swaps, &facts.swap_units];
        !facts.has_joined && sources.iter().any(|source| !source.is_empty())
    });
    if !bare.is_empty() && cluster_policy(spec)? == SwapPolicy::Allowed {
        for facts in bare {
            facts.swap_policy = SwapPolicy::Allowed;
        }
    }
    Ok(())
}

/// Returns the policy of a master's kubelet. If no master has joined, `kubeadm.config` decides.
fn cluster_policy(spec: &Cluster) -> Result<SwapPolicy, FileError> {
    for master in identity::reachable(spec, spec.control_planes()) {
        if let Some(policy) = if_readable(swap_policy_of(&master))?.flatten() {
            return Ok(policy);
        }
    }
    let Some(path) = &spec.kubeadm.config else {
        return Ok(SwapPolicy::Fails);
    };
    let config = if_readable(files::read_optional(path))?
        .flatten()
        .unwrap_or_default();
    Ok(configured_swap_policy(&String::from_utf8_lossy(&config)))
}
