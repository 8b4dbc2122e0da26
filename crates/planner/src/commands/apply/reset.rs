//! What `reset` refuses before it wipes hosts.

use etcdha_inventory::matching::node_of_member;
use etcdha_inventory::nodes::NodeChecks;
use etcdha_inventory::{Fact, Inventory, MANIFEST_DIR};
use etcdha_model::{ClusterSpec, MemberSpec, Refusal, RefusalId, advice};

use crate::guards::health::rejected_by;
use crate::guards::known::{require, require_host};
use crate::request::Request;

/// A wrong address in the file must not wipe a node of another cluster.
///
/// # Errors
/// `host-of-other-cluster`.
pub fn ensure_one_cluster(checks: &NodeChecks) -> Result<(), Refusal> {
    let Some((node, master)) = &checks.foreign else {
        return Ok(());
    };
    let what = format!("{node} has another Kubernetes CA than {master}");
    let fix = format!("correct the cluster file, or run kubeadm reset on {node}");
    Err(Refusal::new(RefusalId::HostOfOtherCluster, what, fix))
}

/// Without masters nothing takes a member out of an external etcd, which would lose its quorum.
pub fn ensure_all_members(
    spec: &ClusterSpec,
    members: &[MemberSpec],
    has_data: bool,
) -> Result<(), Refusal> {
    let Some(other) = spec
        .etcd_members()
        .find(|member| has_data && !members.contains(member))
    else {
        return Ok(());
    };
    let what = format!(
        "some of etcd's members would be reset, and {} would not",
        other.name
    );
    let fix = advice!(
        "name all of them or none, or run {} first",
        Request::remove("NAME")
    );
    Err(Refusal::new(RefusalId::EtcdPartlyReset, what, fix))
}

/// With an outdated file, a reset would take the quorum from members that are meant to stay, and a
/// hand-back would leave etcdha on them. A cluster that does not answer has nothing to lose that way, but one that rejects the client runs.
///
/// # Errors
/// A member is not in the cluster file, or that can't be ruled out.
pub fn ensure_all_declared(spec: &ClusterSpec, inventory: &Inventory) -> Result<(), Refusal> {
    let view = match &inventory.etcd {
        Fact::Known(view) => view,
        Fact::Unreadable(error) => {
            let rejection = inventory.etcd_rejection();
            return rejection.map_or(Ok(()), |rejection| {
                Err(rejected_by("etcd", rejection, error))
            });
        }
        Fact::Absent | Fact::NotCollected => return ensure_no_member_runs(spec, inventory),
    };
    let mut members = view.members.iter();
    let Some(other) = members.find(|listed| node_of_member(spec, listed).is_none()) else {
        return Ok(());
    };
    let what = format!(
        "the member {} is not in the cluster file",
        other.info.display_name()
    );
    Err(Refusal::new(
        RefusalId::NodeUndeclared,
        what,
        "add it under members:",
    ))
}

/// Without etcd's CA no member can be asked. That is harmless only if none runs, as on bare hosts.
fn ensure_no_member_runs(spec: &ClusterSpec, inventory: &Inventory) -> Result<(), Refusal> {
    for name in spec.etcd_members().map(|member| &member.name) {
        let process = &require_host(inventory, name)?.process;
        if require(process, format_args!("whether etcd runs on {name}"))?.is_some() {
            let what = format!(
                "etcd runs on {name}, but without its CA certificate it can't be asked for its members"
            );
            let fix = format!(
                "name that file with --cacert, or stop etcd on {name}: move its manifest out of \
                 {MANIFEST_DIR}, or stop its service"
            );
            return Err(Refusal::new(RefusalId::QuorumUnknown, what, fix));
        }
    }
    Ok(())
}
