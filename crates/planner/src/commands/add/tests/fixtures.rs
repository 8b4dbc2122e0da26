//! Fixtures: a healthy cluster of one member, two hosts to add, and helpers to vary them.

use std::time::Duration;

use etcdha_inventory::PairState;
use etcdha_inventory::joining::{CaFileState, JoiningHost};
use etcdha_model::etcd::{ClusterView, Evidence, MemberInfo, MemberStatus, MemberView};
use etcdha_model::{ClusterId, MemberId, Revision};

use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::request::AddRequest;
use crate::rolling::Surroundings;

const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd:
  version: 3.5.16
members:
- {name: m1, address: 10.0.0.11}
- {name: m2, address: 10.0.0.12}
- {name: m3, address: 10.0.0.13}
";

/// The id of the cluster.
pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);

/// A request to add m2 and m3.
pub(crate) fn request() -> Planning<AddRequest> {
    let names = vec!["m2".parse().unwrap(), "m3".parse().unwrap()];
    Planning {
        wait_seconds: 600,
        ..crate::commands::tests::planning(FILE, AddRequest::new(names))
    }
}

/// A healthy listed member, whose ID is the last octet of its address.
pub(super) fn member(name: &str, number: u64, is_learner: bool) -> MemberView {
    let status = MemberStatus {
        cluster_id: CLUSTER,
        member_id: MemberId(number),
        version: "3.5.16".into(),
        db_size: 20 * 1024 * 1024,
        db_in_use: 0,
        leader: Some(MemberId(11)),
        is_learner,
        raft_index: 100,
        applied_index: 100,
        raft_term: 2,
        revision: Revision(50),
        errors: Vec::new(),
        downgrade: None,
    };
    MemberView {
        info: MemberInfo {
            id: MemberId(number),
            name: name.into(),
            peer_urls: vec![format!("https://10.0.0.{number}:2380").parse().unwrap()],
            client_urls: vec![format!("https://10.0.0.{number}:2379").parse().unwrap()],
            is_learner,
        },
        status: Ok(status),
        read: Ok(Duration::from_millis(1)),
        seen_at: None,
        evidence: Evidence::default(),
    }
}

/// A member that is listed and has never started.
pub(super) fn unstarted(number: u64) -> MemberView {
    let mut member = member("", number, true);
    let why = "it has not started: it has published no client URL".to_owned();
    member.info.client_urls.clear();
    member.status = Err(why.clone());
    member.read = Err(why);
    member
}

/// A cluster of m1 alone, and two empty hosts.
pub(crate) fn facts(request: &Planning<AddRequest>) -> Facts {
    let names = ["m2", "m3"].map(|name| name.parse().unwrap());
    Facts {
        view: ClusterView {
            cluster_id: CLUSTER,
            members: vec![member("m1", 11, false)],
            alarms: Vec::new(),
            has_quorum: true,
            ignores_writes: false,
            others: vec![],
        },
        joining: etcdha_examples::empty_hosts(&request.spec, &names),
        foreign_members: vec![],
        configs: vec![],
        surroundings: Some(Surroundings::default()),
    }
}

/// Gives a host everything that is installed before its member starts.
pub(crate) fn prepare(target: &mut JoiningHost, manifest: Option<String>) {
    for (_, state) in &mut target.certificates {
        *state = PairState::Valid;
    }
    target.ca_file = CaFileState::Trusted;
    target.manifest = manifest;
}
