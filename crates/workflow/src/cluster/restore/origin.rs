//! Finds out whose snapshot is to be restored.
//!
//! Names prove nothing, because every kubeadm cluster is called `kubernetes`, and the cluster's ID
//! changes with each restore. The peer URLs in the snapshot's member list are compared instead.

use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_formats::snapshot::StoredCluster;

use super::observed::ObservedMember;
use super::undeclared::has_url;
use super::{ClusterRestoreRequest, observe, urls};

/// The cluster from which a snapshot was taken.
#[derive(Clone, Debug)]
pub struct SnapshotOrigin {
    /// The members that the snapshot lists. The list is empty if it can't be read.
    pub members: Vec<MemberJson>,
    /// True if one of them had the address of a member of the cluster file.
    pub is_this_cluster: bool,
}

impl SnapshotOrigin {
    pub(super) fn find(request: &ClusterRestoreRequest, hosts: &[ObservedMember]) -> Self {
        let members = listed_members(request).unwrap_or_default();
        let spec = &request.spec;
        // Every cluster that never got a peer URL has the same one, on localhost.
        let advertised: Vec<_> = request
            .members()
            .zip(hosts)
            .flat_map(|(known, host)| urls::peer_urls(request, known, host))
            .flatten()
            .filter(|url| !url.0.host.is_loopback())
            .map(|url| url.to_string())
            .collect();
        let is_this_cluster = members.iter().any(|member| {
            member.peer_urls.iter().any(|url| advertised.contains(url))
                || spec
                    .etcd_members()
                    .any(|known| has_url(spec, member, known))
        });
        Self {
            members,
            is_this_cluster,
        }
    }

    /// Returns a clause that says whose snapshot it is, unless it is this cluster's.
    pub(super) fn describe_if_foreign(&self) -> Option<String> {
        if self.is_this_cluster {
            return None;
        }
        if self.members.is_empty() {
            return Some("the snapshot does not say which cluster it is from".to_owned());
        }
        let members = self.members.iter();
        let members = members.map(|it| format!("{} at {}", it.name, it.peer_urls.join(",")));
        Some(format!(
            "the snapshot is from {}, and no member of this cluster has such an address",
            Vec::from_iter(members).join(", ")
        ))
    }
}

fn listed_members(request: &ClusterRestoreRequest) -> Option<Vec<MemberJson>> {
    let file = observe::snapshot_file(request).ok()?;
    StoredCluster::members_in(&Image::open(file).ok()?).ok()
}
