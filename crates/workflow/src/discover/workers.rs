//! Finds the workers of a cluster among its Node objects.

use std::net::IpAddr;

use etcdha_clients::apiserver::list_nodes;
use etcdha_host::{Host, stat};
use etcdha_inventory::matching::is_node_of;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterSpec, MemberSpec, Role};

use crate::Cluster;
use crate::apiserver::api::Api;
use crate::hosts::stored_kubernetes;

/// The Nodes that have not become entries of the cluster file.
#[derive(Default)]
pub struct LeftOut {
    /// Notes for the operator.
    pub notes: Vec<String>,
    /// The control plane nodes among them.
    pub masters: Vec<ListedNode>,
}

/// Adds to `spec` the workers that it does not name yet.
/// `found` is the cluster as it was read from its hosts. While the API is down, the Nodes come from
/// etcd's database: the cluster file is needed most on such a day.
pub async fn add_workers(found: &Cluster, spec: &mut ClusterSpec) -> LeftOut {
    let nodes = match Api::find(found, None, found.hosts.request_timeout()) {
        Ok(Some(api)) => {
            api.query(|access| async move { list_nodes(&access).await })
                .await
        }
        Ok(None) if found.control_planes().next().is_none() => Ok(Vec::new()),
        Ok(None) => Err("no master has an admin.conf".to_owned()),
        Err(why) => Err(why),
    };
    match nodes {
        Ok(nodes) => add(spec, &nodes),
        Err(why) => {
            let note = format!("the workers could not be listed: {why}");
            let stored = stored_kubernetes::read(found);
            let instead = stored
                .as_ref()
                .map_or("", |_| "; they were read from etcd's database");
            let mut left = stored.map(|it| add(spec, &it.nodes)).unwrap_or_default();
            left.notes.insert(0, note + instead);
            left
        }
    }
}

fn add(spec: &mut ClusterSpec, nodes: &[ListedNode]) -> LeftOut {
    let (mut notes, mut masters) = (Vec::new(), Vec::new());
    for node in nodes {
        let name = &node.name;
        if spec.members.iter().any(|member| is_node_of(member, node)) {
            continue;
        }
        if node.is_control_plane {
            masters.push(node.clone());
        } else if let Some(worker) = worker(spec, name, node.address) {
            spec.members.push(worker);
        } else {
            notes.push(format!(
                "the Node {name} is left out: a cluster file does not allow its name or its address"
            ));
        }
    }
    LeftOut { notes, masters }
}

/// Adds a master of which only the Node is left, as after `kubeadm reset`, and returns a note. `host` is
/// given if it could be reached. Any other master is left out.
pub fn add_reset_master(spec: &mut ClusterSpec, node: &ListedNode, host: Option<&Host>) -> String {
    let name = &node.name;
    match host.and_then(|host| with_reset_master(spec, node, host)) {
        Some(larger) => {
            *spec = larger;
            format!(
                "{name} has a master's Node, but is not set up; delete it if it has left for good"
            )
        }
        None => format!("{name} is a control plane node, too: name its host in this command"),
    }
}

fn with_reset_master(spec: &ClusterSpec, node: &ListedNode, host: &Host) -> Option<ClusterSpec> {
    let Host::Ssh(remote) = host else { return None };
    let manifest = host.path(Component::Apiserver.manifest());
    stat::exists(manifest).ok().filter(|exists| !exists)?;
    let master = MemberSpec {
        roles: spec.control_planes().next()?.roles.clone(),
        ssh: Some(remote.target().destination.clone()),
        ..MemberSpec::new(node.name.parse().ok()?, node.address?, spec.topology)
    };
    let mut larger = spec.clone();
    larger.members.push(master);
    larger.members.sort_by_key(MemberSpec::is_worker);
    larger.clone().checked().is_ok().then_some(larger)
}

/// Returns the node's line in the file, unless that would make the file invalid.
pub(super) fn worker(
    spec: &ClusterSpec,
    name: &str,
    address: Option<IpAddr>,
) -> Option<MemberSpec> {
    let worker = MemberSpec {
        roles: [Role::Worker].into(),
        ..MemberSpec::new(name.parse().ok()?, address?, spec.topology)
    };
    // The other workers are left out of the trial, which would take cubic time with them.
    let members = spec.all_but_workers().chain([&worker]).cloned();
    let mut trial = ClusterSpec::new(spec.name.clone(), spec.topology, spec.etcd.clone());
    (trial.members, trial.networking) = (members.collect(), spec.networking.clone());
    trial.checked().is_ok().then_some(worker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_the_file_lacks_become_workers_unless_they_are_masters() {
        let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\n\
                    etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11}\n\
                    - {name: m2, address: 10.0.0.12}\n";
        let mut spec = ClusterSpec::parse(file).unwrap().spec;
        let nodes = [
            ("all", "10.0.0.23", false),
            ("m1", "192.168.0.11", true),
            ("m2.example.com", "10.0.0.12", false),
            ("m3", "10.0.0.13", true),
            ("w1", "10.0.0.21", false),
            ("w2", "<none>", false),
        ];
        let nodes = nodes.map(|(name, address, is_control_plane)| ListedNode {
            name: name.to_owned(),
            address: address.parse().ok(),
            is_control_plane,
            is_ready: true,
            is_cordoned: false,
            release: None,
        });
        let left = add(&mut spec, &nodes);
        assert_eq!(left.masters, [nodes[3].clone()]);
        insta::assert_snapshot!(left.notes.join("\n"), @r"
        the Node all is left out: a cluster file does not allow its name or its address
        the Node w2 is left out: a cluster file does not allow its name or its address
        ");
        let workers: Vec<_> = spec.workers().map(|it| it.name.as_str()).collect();
        assert_eq!((workers, spec.members.len()), (vec!["w1"], 3));
    }
}
