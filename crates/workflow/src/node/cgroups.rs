//! Compares the cgroup driver of a host's containerd with the one that its kubelet has, or is going
//! to get from its cluster.

use etcdha_host::files::{self, FileError};
use etcdha_host::node::check::{CgroupFacts, KubeletCgroups};
use etcdha_host::parallel_map;
use etcdha_model::{MemberSpec, RefusalId};

use crate::hosts::files::if_readable;
use crate::hosts::identity;
use crate::{Cluster, ObserveError, Refusal};

/// Gives the hosts whose kubelets have no configuration yet that of the cluster.
pub(crate) fn expect_cluster_config<'f>(
    spec: &Cluster,
    hosts: impl IntoIterator<Item = &'f mut CgroupFacts>,
) -> Result<(), FileError> {
    let unconfigured = hosts.into_iter().filter(|host| host.config.is_none());
    let unconfigured: Vec<_> = unconfigured.collect();
    if unconfigured.is_empty() {
        return Ok(());
    }
    let config = cluster_config(spec)?;
    for host in unconfigured {
        host.config = config;
    }
    Ok(())
}

/// The settings of a master's kubelet. If no master has joined, those that `kubeadm init` would
/// choose. With a master out of reach that is not known.
fn cluster_config(spec: &Cluster) -> Result<Option<KubeletCgroups>, FileError> {
    let masters = identity::reachable(spec, spec.control_planes());
    for master in &masters {
        if let Some(config) = if_readable(KubeletCgroups::of_cluster(master))?.flatten() {
            return Ok(Some(config));
        }
    }
    if masters.is_empty() || masters.len() < spec.control_planes().count() {
        return Ok(None);
    }
    let kubeadm_config = match &spec.kubeadm.config {
        Some(path) => if_readable(files::read_optional(path))?.flatten(),
        None => Some(Vec::new()),
    };
    let text = kubeadm_config.as_deref().map(String::from_utf8_lossy);
    Ok(text.and_then(|text| KubeletCgroups::of_new_cluster(&text)))
}

/// Refuses hosts on which the static pod of a new member would start, get a vote, and then keep
/// restarting.
pub(crate) fn ensure_same_drivers(
    spec: &Cluster,
    members: &[&MemberSpec],
) -> Result<(), ObserveError> {
    let members = members.iter().filter(|member| spec.is_static_pod(member));
    let nodes: Vec<_> = members.map(|member| spec.node(member)).collect();
    let hosts = parallel_map(&nodes, CgroupFacts::read).into_iter();
    let mut hosts = hosts.collect::<Result<Vec<_>, _>>()?;
    expect_cluster_config(spec, hosts.iter_mut().flatten())?;
    for (node, host) in nodes.iter().zip(&hosts) {
        if let Some(mismatch) = host.as_ref().and_then(CgroupFacts::mismatch) {
            let what = format!("{}: {}", node.name, mismatch.message);
            let fix = format!("on {}: {}", node.name, mismatch.fix);
            return Err(Refusal::new(RefusalId::HostUnfit, what, fix).into());
        }
    }
    Ok(())
}
