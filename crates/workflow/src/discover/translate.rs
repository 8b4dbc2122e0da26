//! Translates the settings in manifests into a cluster file. Pure.

use std::net::IpAddr;

use etcdha_model::{
    ClusterSpec, EtcdSpec, MemberSpec, NodeName, ResourceList, Resources, Topology, decode_text,
    yaml,
};
use etcdha_planner::member_files::DEFAULT_TOKEN;
use serde_json::Value;

use super::control_plane::ControlPlaneFacts;
use super::etcd_pod::{EtcdPodFacts, Neighbour};

/// kubeadm's name for a cluster.
pub(super) const DEFAULT_NAME: &str = "kubernetes";

/// A cluster, and notes for the operator about how it was derived.
pub(super) struct Translation {
    pub(super) spec: ClusterSpec,
    pub(super) notes: Vec<String>,
}

/// Returns the cluster that a host's etcd describes. `with_control_plane` is true if an apiserver
/// runs beside it.
pub(super) fn of_etcd(facts: &EtcdPodFacts, with_control_plane: bool) -> Translation {
    let notes = facts.notes.clone();
    let topology = if with_control_plane {
        Topology::Stacked
    } else {
        Topology::External
    };
    let mut spec = ClusterSpec::new(DEFAULT_NAME, topology, etcd(facts));
    let mut own = MemberSpec::new(facts.name.clone(), facts.address, topology);
    own.extra_addresses.clone_from(&facts.extra_addresses);
    own.extra_names.clone_from(&facts.names);
    own.etcd_name.clone_from(&facts.etcd_name);
    own.client_host.clone_from(&facts.client_host);
    own.peer_host.clone_from(&facts.peer_host);
    let member = |other: &Neighbour| {
        let mut member = MemberSpec::new(other.name.clone(), other.address, topology);
        member.etcd_name.clone_from(&other.etcd_name);
        member.peer_host.clone_from(&other.peer_host);
        if facts.client_host == facts.peer_host {
            member.client_host.clone_from(&other.peer_host);
        }
        member
    };
    spec.members.extend(facts.before.iter().map(member));
    spec.members.push(own);
    spec.members.extend(facts.after.iter().map(member));

    Translation { spec, notes }
}

/// Returns the cluster that a control plane node without etcd describes, with default etcd
/// settings.
pub(super) fn of_control_plane(name: &NodeName, address: IpAddr) -> ClusterSpec {
    let topology = Topology::External;
    let mut spec = ClusterSpec::new(DEFAULT_NAME, topology, EtcdSpec::default());
    spec.members
        .push(MemberSpec::new(name.clone(), address, topology));
    spec
}

/// Adopts the Kubernetes settings of a control plane node. `own` holds the node's addresses.
pub(super) fn add_control_plane(spec: &mut ClusterSpec, facts: &ControlPlaneFacts, own: &[IpAddr]) {
    set(&mut spec.name, facts.cluster_name.clone());
    spec.kubernetes.version.clone_from(&facts.version);
    spec.kubernetes
        .image_repository
        .clone_from(&facts.repository);
    set(
        &mut spec.networking.service_subnet,
        facts.service_subnet.clone(),
    );
    spec.networking.pod_subnet.clone_from(&facts.pod_subnet);
    set(&mut spec.networking.dns_domain, facts.dns_domain.clone());
    set(&mut spec.apiserver.port, facts.port);
    spec.apiserver.control_plane_endpoint = facts.endpoint(own);
    spec.apiserver.cert_sans.clone_from(&facts.names);
    spec.apiserver.extra_args.clone_from(&facts.extra_args);
}

fn etcd(facts: &EtcdPodFacts) -> EtcdSpec {
    let mut etcd = facts
        .version
        .clone()
        .map_or_else(EtcdSpec::default, EtcdSpec::for_version);
    set(&mut etcd.image, facts.image.clone());
    set(&mut etcd.data_dir, facts.data_dir.clone());
    set(&mut etcd.client_port, facts.client_port);
    set(&mut etcd.peer_port, facts.peer_port);
    set(&mut etcd.metrics_port, facts.metrics_port);
    set(&mut etcd.snapshot_count, facts.snapshot_count);
    (etcd.client_tls, etcd.peer_tls) = (facts.client_tls, facts.peer_tls);
    etcd.quota_backend_bytes = facts.quota;
    let token = facts.cluster_token.clone();
    etcd.cluster_token = token.filter(|token| token != DEFAULT_TOKEN);
    etcd.extra_args.clone_from(&facts.extra_args);
    etcd
}

/// Returns the requests and limits of the container named etcd, or `None` if they can't be parsed.
pub(super) fn resources(manifest: &[u8]) -> Option<Resources> {
    let pod: Value = yaml::from_str(&decode_text(manifest).ok()?).ok()?;
    let mut containers = pod["spec"]["containers"].as_array()?.iter();
    let amounts = &containers.find(|container| container["name"] == "etcd")?["resources"];
    // A quantity may be a number, as in `cpu: 2`.
    let amount = |list: &str, name: &str| match &amounts[list][name] {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    };
    let defaults = Resources::default();
    Some(Resources {
        requests: ResourceList {
            cpu: amount("requests", "cpu").or(defaults.requests.cpu),
            memory: amount("requests", "memory").or(defaults.requests.memory),
        },
        limits: ResourceList {
            cpu: amount("limits", "cpu"),
            memory: amount("limits", "memory"),
        },
    })
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantity_may_be_a_number() {
        let pod = "spec: {containers: [{name: etcd, resources: {limits: {cpu: 2, memory: 1Gi}}}]}";
        let limits = resources(pod.as_bytes()).unwrap().limits;
        assert_eq!(
            (limits.cpu.as_deref(), limits.memory.as_deref()),
            (Some("2"), Some("1Gi"))
        );
    }
}
