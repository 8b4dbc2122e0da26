//! Cluster files and member lists.

use std::time::Duration;

use etcdha_model::etcd::{
    ClusterView, Evidence, MemberInfo, MemberStatus, MemberView, OtherCluster,
};
use etcdha_model::{ClusterId, ClusterSpec, MemberId, Revision};

pub const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
members:
- {name: m1, address: 10.0.0.11, root: /m1}
- {name: m2, address: 10.0.0.12, root: /m2}
- {name: m3, address: 10.0.0.13, root: /m3}
";

/// A cluster file with this many hosts, at the addresses that [`view`] gives them.
pub fn spec_of(hosts: u64) -> ClusterSpec {
    let line = |id| format!("- {{name: m{id}, address: 10.0.0.1{id}, root: /m{id}}}\n");
    let more: String = (4..=hosts).map(line).collect();
    ClusterSpec::parse(&format!("{FILE}{more}")).unwrap().spec
}

/// A cluster of members given as ID and health. The first healthy one is the leader.
pub fn view(members: &[(u64, bool)]) -> ClusterView {
    let leader = members.iter().find(|(_, works)| *works);
    let leader = leader.map(|(id, _)| MemberId(*id));
    let member = |(id, works): &(u64, bool)| MemberView {
        info: MemberInfo {
            id: MemberId(*id),
            name: format!("m{id}"),
            peer_urls: vec![format!("https://10.0.0.1{id}:2380").parse().unwrap()],
            client_urls: vec![format!("https://10.0.0.1{id}:2379").parse().unwrap()],
            is_learner: false,
        },
        status: if *works {
            Ok(MemberStatus {
                cluster_id: ClusterId(7),
                member_id: MemberId(*id),
                version: "3.5.16".into(),
                db_size: 1,
                db_in_use: 1,
                leader,
                is_learner: false,
                raft_index: 100 + id,
                applied_index: 100,
                raft_term: 2,
                revision: Revision(5),
                errors: vec![],
                downgrade: None,
            })
        } else {
            Err("refused".into())
        },
        read: if *works {
            Ok(Duration::ZERO)
        } else {
            Err("refused".into())
        },
        seen_at: None,
        evidence: Evidence::default(),
    };
    ClusterView {
        cluster_id: ClusterId(7),
        members: members.iter().map(member).collect(),
        alarms: vec![],
        has_quorum: members.iter().filter(|(_, works)| *works).count() * 2 > members.len(),
        ignores_writes: false,
        others: vec![],
    }
}

/// A cluster of these hosts.
pub fn other(id: u64, hosts: &[u64]) -> OtherCluster {
    let members: Vec<_> = hosts.iter().map(|host| (*host, true)).collect();
    let members: Vec<_> = view(&members)
        .members
        .into_iter()
        .map(|it| it.info)
        .collect();
    OtherCluster {
        cluster_id: ClusterId(id),
        endpoints: members
            .iter()
            .flat_map(|it| it.client_urls.clone())
            .collect(),
        members,
        revision: None,
    }
}

/// A cluster file with three masters and a worker, and no endpoint.
pub const MASTERS_AND_WORKER: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.30}
members:
- {name: m1, address: 10.0.0.11}
- {name: m2, address: 10.0.0.12}
- {name: m3, address: 10.0.0.13}
- {name: w1, address: 10.0.0.21, roles: [worker]}
";

/// Returns that cluster with the endpoint that `apply` gives it.
pub fn spec_with_endpoint() -> ClusterSpec {
    let defaults = "apiserver: {controlPlaneEndpoint: 'api.prod.internal:6443'}\nfrontend: {vip: 169.254.247.1}\n";
    ClusterSpec::parse(&format!("{MASTERS_AND_WORKER}{defaults}"))
        .unwrap()
        .spec
}
