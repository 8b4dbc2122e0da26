//! Decides which of several answering clusters is the real one. No I/O.
//!
//! Two accidents look alike: a member that lost its disk and bootstrapped its own cluster, and
//! hosts that a restore left out and that return with the old cluster. In both, one cluster lists a
//! member at an address where the other one answers. In the first case the listing cluster is the
//! real one; in the second it is the other, which can be recognised by the restore's revision bump.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::member::MemberInfo;
use crate::{ClientUrl, ClusterId, Revision};

/// A lead in revisions that an accidentally bootstrapped cluster won't gain over the original, but
/// that a restore's bump (a billion by default) exceeds.
const RESTORED_LEAD: i64 = 100_000_000;

/// A cluster that answers at some of the endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OtherCluster {
    /// Its id. kubeadm's first member bootstraps its cluster again under the same one.
    pub cluster_id: ClusterId,
    /// The endpoints that belong to it.
    pub endpoints: Vec<ClientUrl>,
    /// The members that it lists; none if it gave no list.
    pub members: Vec<MemberInfo>,
    /// Its highest revision.
    pub revision: Option<Revision>,
}

impl OtherCluster {
    fn lists(&self, other: &Self) -> bool {
        let mut urls = self.members.iter().flat_map(|it| &it.client_urls);
        urls.any(|url| other.endpoints.contains(url))
    }

    fn was_restored_from(&self, other: &Self) -> bool {
        let revisions = self.revision.zip(other.revision);
        other.lists(self)
            && revisions.is_some_and(|(own, old)| own.0.saturating_sub(old.0) > RESTORED_LEAD)
    }

    fn prevails_over(&self, other: &Self) -> bool {
        self.was_restored_from(other) || (self.lists(other) && !other.was_restored_from(self))
    }
}

/// Chooses among the clusters that returned a member list. `restored` is the cluster that the
/// latest restore created. Among unrelated clusters, the first one is chosen.
pub fn real_cluster(clusters: &[OtherCluster], restored: Option<ClusterId>) -> Option<ClusterId> {
    let listed = clusters.iter().filter(|it| !it.members.is_empty());
    let best = listed.min_by_key(|cluster| {
        let others = || clusters.iter().filter(|it| it != cluster);
        let is_outdone = others().any(|other| other.prevails_over(cluster));
        // The receipt of a later restore may be on another machine.
        let is_latest = Some(cluster.cluster_id) == restored
            && !others().any(|other| other.was_restored_from(cluster));
        (Reverse(is_latest), is_outdone)
    });
    best.map(|cluster| cluster.cluster_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberId;

    fn cluster(id: u64, answers: &[u64], lists: &[u64], revision: i64) -> OtherCluster {
        let url = |host: &u64| format!("https://10.0.0.{host}:2379").parse().unwrap();
        let member = |host: &u64| MemberInfo {
            id: MemberId(*host),
            name: format!("m{host}"),
            peer_urls: Vec::new(),
            client_urls: vec![url(host)],
            is_learner: false,
        };
        OtherCluster {
            cluster_id: ClusterId(id),
            endpoints: answers.iter().map(url).collect(),
            members: lists.iter().map(member).collect(),
            revision: Some(Revision(revision)),
        }
    }

    #[test]
    fn the_real_cluster_does_not_depend_on_the_order_of_endpoints() {
        let three = cluster(1, &[2, 3], &[1, 2, 3], 50);
        for (revision, restored, expected) in [
            // m1 started empty, and may have taken more writes since than a young cluster has.
            (1, None, 1),
            (900, None, 1),
            (900, Some(ClusterId(1)), 1),
            // m1 was restored without the others, with and without a bump.
            (1_000_000_040, None, 2),
            (1_000_000_040, Some(ClusterId(1)), 2),
            (40, Some(ClusterId(2)), 2),
        ] {
            let mut clusters = [cluster(2, &[1], &[1], revision), three.clone()];
            for _ in 0..2 {
                assert_eq!(real_cluster(&clusters, restored), Some(ClusterId(expected)));
                clusters.reverse();
            }
        }
    }

    #[test]
    fn of_unrelated_clusters_the_first_is_shown() {
        let clusters = [
            cluster(3, &[9], &[], 1),
            cluster(2, &[1], &[1], 1),
            cluster(1, &[2, 3], &[2, 3], 5_000_000_000),
        ];
        assert_eq!(real_cluster(&clusters, None), Some(ClusterId(2)));
    }
}
