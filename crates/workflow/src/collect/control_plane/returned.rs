//! Finds the absent masters that run although they have left the cluster, as one does that comes
//! back after a rebuild. Their addresses may be another cluster's by now, so the CA must be ours.

use std::time::Duration;

use etcdha_inventory::matching::{is_listed_as, is_node_of};
use etcdha_model::etcd::MemberView;
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{MemberSpec, NodeName, Topology};
use futures_util::future::join_all;

use super::serving_certificate;
use crate::Cluster;

/// Most of these hosts are off for good, and must not slow down every report.
const BRIEF: Duration = Duration::from_secs(1);

pub(super) async fn returned_masters(
    spec: &Cluster,
    nodes: &[ListedNode],
    members: &[MemberView],
    timeout: Duration,
) -> Vec<NodeName> {
    let has_left = |master: &&MemberSpec| {
        let is_listed = nodes.iter().any(|node| is_node_of(master, node));
        !master.is_worker() && !nodes.is_empty() && !is_listed
    };
    let answers = spec.absent.iter().filter(has_left).map(async |master| {
        let mut ports = vec![spec.apiserver.port];
        // One old master of three has no quorum, so only its etcd answers until a second one is back.
        let is_member = members.iter().any(|it| is_listed_as(spec, master, it));
        if spec.topology_of(master) == Topology::Stacked && !is_member {
            ports.push(spec.etcd.peer_port);
        }
        let probes = ports
            .into_iter()
            .map(|port| has_our_ca(spec, master, port, timeout));
        join_all(probes)
            .await
            .contains(&true)
            .then(|| master.name.clone())
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Returns true if a host's certificate at this port has the same issuer as those of the masters.
async fn has_our_ca(spec: &Cluster, host: &MemberSpec, port: u16, timeout: Duration) -> bool {
    let theirs = serving_certificate(spec, host, port, timeout.min(BRIEF)).await;
    let Some(issuer) = theirs.and_then(|it| it.extensions.authority_key_id) else {
        return false;
    };
    for master in spec.control_planes() {
        if let Some(ours) = serving_certificate(spec, master, port, timeout).await {
            return ours.extensions.authority_key_id == Some(issuer);
        }
    }
    false
}
