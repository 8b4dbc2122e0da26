//! Corrects the addresses of an external etcd in kubeadm's ConfigMap.
//!
//! The restored data lists the lost members. `kubeadm upgrade` and `kubeadm join` would write
//! apiservers that use those.

use std::collections::BTreeSet;

use etcdha_inventory::Inventory;
use etcdha_model::{ClientUrl, ClusterSpec, Host, MemberSpec, PeerUrl, Role, Topology, some_of};
use etcdha_steps::Plan;

use super::{RebuildRequest, cluster_file};
use crate::kubeadm_config::update_endpoints;

/// Describes the edit for the operator, who has to agree before the ConfigMap can be read.
pub(super) fn announcement(request: &RebuildRequest) -> Option<String> {
    let lost: Vec<_> = lost(request).iter().map(ToString::to_string).collect();
    (!lost.is_empty()).then(|| {
        format!(
            "In the ConfigMap kubeadm-config, the new members of etcd take the place of {}.",
            some_of(lost.iter().map(String::as_str))
        )
    })
}

/// Returns true if the ConfigMap has to be read, because a member has been replaced.
pub fn has_replaced_members(request: &RebuildRequest) -> bool {
    !lost(request).is_empty()
}

/// Plans the edit. It is empty as long as no apiserver could be asked for the ConfigMap.
pub(super) fn plan(request: &RebuildRequest, inventory: &Inventory) -> Plan {
    let spec = &request.spec;
    let mut plan = Plan::default();
    if !inventory.kubernetes.is_not_collected() && has_replaced_members(request) {
        let present: Vec<_> = spec.etcd_members().map(|it| spec.client_url(it)).collect();
        update_endpoints(
            &inventory.kubernetes,
            spec,
            &lost(request),
            &present,
            &mut plan,
            0,
        );
    }
    plan
}

fn lost(request: &RebuildRequest) -> Vec<ClientUrl> {
    let spec = &request.spec;
    let declared = cluster_file::former_members(&request.backup, spec.topology);
    let recorded = request
        .details
        .record
        .iter()
        .flat_map(|it| &it.cluster.members);
    let peer_urls = recorded.flat_map(|member| &member.peer_urls);
    let peer_urls: Vec<_> = peer_urls.filter_map(|url| url.parse().ok()).collect();
    lost_urls(spec, &declared, &peer_urls)
}

/// Returns the client URLs of the members that are gone. `declared` are the entries of the backup's
/// cluster file. That file may have been outdated, so `peer_urls` are those that etcd listed.
fn lost_urls(spec: &ClusterSpec, declared: &[MemberSpec], peer_urls: &[PeerUrl]) -> Vec<ClientUrl> {
    if spec.topology != Topology::External || spec.control_planes().next().is_none() {
        return Vec::new();
    }
    let is_present = |host: &Host| {
        spec.etcd_members().any(|member| {
            let mut addresses = member.addresses().map(Host::Ip);
            spec.peer_url(member).0.host == *host || addresses.any(|it| it == *host)
        })
    };
    let hosts = peer_urls.iter().map(|url| url.0.host.clone());
    let hosts = hosts.filter(|host| !is_present(host));
    let mut urls: BTreeSet<_> = hosts.map(|host| spec.etcd.client_url(host).0).collect();
    let entries = declared.iter().chain(&spec.absent);
    let entries = entries.filter(|it| it.roles.contains(&Role::Etcd));
    urls.extend(entries.map(|it| spec.client_url(it).0));
    for member in spec.etcd_members() {
        urls.remove(&spec.client_url(member).0);
    }
    urls.into_iter().map(ClientUrl).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(members: &str) -> ClusterSpec {
        let file = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: external\n\
             etcd: {{version: 3.5.16}}\nmembers: [{members}]\n"
        );
        ClusterSpec::parse(&file).unwrap().spec
    }

    #[test]
    fn a_member_that_only_etcd_listed_is_lost_too_and_one_that_stays_is_not() {
        let stays = "{name: e4, address: 10.0.0.4, extraAddresses: [10.1.0.4]}";
        let master = "{name: m1, address: 10.0.0.11, roles: [control-plane]}";
        let saved = cluster(&format!("{{name: e1, address: 10.0.0.1}}, {master}"));
        let listed = ["https://10.0.0.2:2380", "https://10.1.0.4:2380"];
        let listed = listed.map(|url| url.parse().unwrap());
        let lost = |members: &str| lost_urls(&cluster(members), &saved.members, &listed);
        let expected = ["https://10.0.0.1:2379", "https://10.0.0.2:2379"];
        assert_eq!(
            lost(&format!("{stays}, {master}")),
            expected.map(|url| url.parse::<ClientUrl>().unwrap())
        );
        assert_eq!(lost(stays), [], "there is no Kubernetes");
    }
}
