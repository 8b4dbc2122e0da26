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

#[cfg(test)]
mod tests {
    use etcdha_model::ClusterSpec;

    use super::*;

    #[test]
    fn the_cluster_allows_swap_if_a_master_does_or_else_the_configuration_for_kubeadm() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o600).unwrap();
        };
        let policy = || {
            let text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.30}}\n\
                 kubeadm: {{config: {0}/etc/kubeadm.yaml}}\n\
                 members: [{{name: m1, address: 203.0.113.1, root: {0}}}]\n",
                root.path().display()
            );
            cluster_policy(&ClusterSpec::parse(&text).unwrap().spec.into()).unwrap()
        };
        let kubelet = "kind: KubeletConfiguration\n";
        let allowing = format!("{kubelet}failSwapOn: false\n");
        write("etc/kubeadm.yaml", kubelet);
        assert_eq!(policy(), SwapPolicy::Fails);
        write("etc/kubeadm.yaml", &allowing);
        assert_eq!(policy(), SwapPolicy::Allowed);

        write("etc/kubernetes/kubelet.conf", "");
        write("var/lib/kubelet/config.yaml", kubelet);
        assert_eq!(policy(), SwapPolicy::Fails);
        write("etc/kubeadm.yaml", kubelet);
        write("var/lib/kubelet/config.yaml", &allowing);
        assert_eq!(policy(), SwapPolicy::Allowed);
    }
}
