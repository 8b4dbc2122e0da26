//! Finds out where a server's name leads, as the nodes see it.
//!
//! An endpoint's spelling says nothing: a name may be a load balancer's, or a line in `/etc/hosts`
//! with the first master's address.

use etcdha_host::files::FileError;
use etcdha_host::probe::{self, ProbeRequest};
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::nodes::{NameUse, Resolved, is_node};
use etcdha_model::{ClusterSpec, Endpoint, Host, MemberSpec};
use etcdha_steps::KUBELET_CONF;

use crate::Cluster;
use crate::answering;

pub(super) fn resolve(
    spec: &Cluster,
    node: &MemberSpec,
    server: &Endpoint,
) -> Result<Resolved, FileError> {
    let addresses = match &server.host {
        Host::Ip(address) => vec![*address],
        Host::Dns(name) => {
            let request = ProbeRequest {
                names: vec![name.clone()],
                ..ProbeRequest::default()
            };
            probe::run(&spec.host(node), &request)?.names.concat()
        }
    };
    Ok(Resolved {
        node: node.clone(),
        server: server.clone(),
        addresses,
    })
}

/// Asks the nodes of the cluster where an endpoint leads. While there are none, it asks all hosts.
pub(super) fn name_use(spec: &Cluster, endpoint: &Endpoint) -> Result<NameUse, FileError> {
    if matches!(endpoint.host, Host::Ip(_)) {
        return Ok(NameUse::Shared);
    }
    let mut hosts = answering::reachable(spec);
    hosts.retain(|member| is_node(member));
    let joined = parallel_map(hosts.iter().copied(), |member| {
        let has_joined = stat::exists(spec.node(member).path(KUBELET_CONF))?;
        Ok(has_joined.then_some(member))
    });
    let joined = joined.into_iter().filter_map(Result::transpose);
    let joined: Vec<_> = joined.collect::<Result<_, FileError>>()?;
    let asked = if joined.is_empty() { hosts } else { joined };
    let ways = parallel_map(asked, |member| resolve(spec, member, endpoint));
    Ok(judge(
        spec,
        &ways.into_iter().collect::<Result<Vec<_>, _>>()?,
    ))
}

fn judge(spec: &ClusterSpec, ways: &[Resolved]) -> NameUse {
    let mut found = NameUse::Shared;
    for way in ways.iter().filter(|way| !way.addresses.is_empty()) {
        let Some(master) = way.only_master(spec) else {
            return NameUse::Shared;
        };
        let is_host_name =
            first_label(&way.server.host.bare()) == first_label(master.name.as_str());
        if found != NameUse::HostName {
            found = if is_host_name {
                NameUse::HostName
            } else {
                NameUse::OneMaster
            };
        }
    }
    found
}

fn first_label(name: &str) -> String {
    let label = name.split('.').next().unwrap_or_default();
    label.to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_judged_by_where_it_leads_on_every_node() {
        let spec = etcdha_examples::spec_with_endpoint();
        let judged = |name: &str, on_m1: &str, on_w1: &str| {
            let way = |index: usize, addresses: &str| Resolved {
                node: spec.members[index].clone(),
                server: format!("{name}:6443").parse().unwrap(),
                addresses: Vec::from_iter(addresses.split(' ').filter_map(|ip| ip.parse().ok())),
            };
            judge(&spec, &[way(0, on_m1), way(3, on_w1)])
        };
        let m1 = "10.0.0.11";
        assert_eq!(judged("k8s.corp", m1, m1), NameUse::OneMaster);
        assert_eq!(judged("k8s.corp", "127.0.1.1", m1), NameUse::OneMaster);
        assert_eq!(judged("k8s.corp", m1, ""), NameUse::OneMaster);
        assert_eq!(judged("M1.corp", "127.0.1.1", m1), NameUse::HostName);
        for other in ["10.0.0.100", "10.0.0.11 10.0.0.12", "127.0.0.1"] {
            assert_eq!(judged("m1.corp", m1, other), NameUse::Shared, "{other}");
        }
        assert_eq!(judged("k8s.corp", "", ""), NameUse::Shared);
    }
}
