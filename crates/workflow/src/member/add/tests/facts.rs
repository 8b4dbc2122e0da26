//! Fixtures: a healthy cluster of one member, two hosts to add, and helpers to vary them.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterView, Consistency, MemberInfo, MemberStatus, MemberView};
use etcdha_host::node::DataDirState;
use etcdha_model::{ClusterId, ClusterSpec, MemberId, Revision};
use etcdha_pki::Strictness;
use etcdha_planner::rolling::Surroundings;

use crate::certs::issuing::load_templates;
use crate::certs::on_host::PairState;
use crate::member::add::{
    CaFileState, ExistingMembers, MemberAddRequest, Observed, ObservedTarget, PortState,
};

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
pub(crate) fn request() -> MemberAddRequest {
    MemberAddRequest {
        spec: ClusterSpec::parse(FILE).unwrap().spec.into(),
        names: vec!["m2".parse().unwrap(), "m3".parse().unwrap()],
        max_lag: 1000,
        wait_seconds: 600,
        allow_two: false,
        kubeconfig: None,
        passphrase: None,
        replace_certificates: false,
        backup_dir: "/var/lib/etcdha/backups".into(),
        existing: ExistingMembers::default(),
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

/// An empty host.
pub(crate) fn host(request: &MemberAddRequest, name: &str) -> ObservedTarget {
    let name = name.parse().unwrap();
    let spec = request.spec.member(&name).unwrap();
    let kinds = etcdha_pki::kinds_for(spec).into_iter();
    ObservedTarget {
        name,
        data_dir: DataDirState::Empty,
        manifest: None,
        service: None,
        earlier_attempts: 0,
        is_kubelet_down: false,
        other_etcd_manifests: Vec::new(),
        ports: vec![(2380, PortState::Free), (2379, PortState::Free)],
        free_bytes: 40 * 1024 * 1024 * 1024,
        certificates: kinds.map(|kind| (kind, PairState::Missing)).collect(),
        subjects: Vec::new(),
        ca_file: CaFileState::Missing,
        peer_ca_file: None,
    }
}

/// A cluster of m1 alone, and two empty hosts.
pub(crate) fn observed(request: &MemberAddRequest) -> Observed {
    let templates = load_templates(&request.spec.pki, Strictness::Lenient).unwrap();
    Observed {
        view: ClusterView {
            cluster_id: CLUSTER,
            members: vec![member("m1", 11, false)],
            alarms: Vec::new(),
            has_quorum: true,
            others: vec![],
        },
        consistency: Ok(Consistency {
            revision: Revision(50),
            hash: 1,
            members: 1,
        }),
        version: Some("3.5.16".parse().unwrap()),
        clocks: vec![("m1".into(), 0)],
        ca: Ok("CN=etcd-ca".into()),
        ca_fallback_node: None,
        peer_ca: None,
        links: crate::member::add::links::Links::default(),
        templates: templates.value,
        targets: vec![host(request, "m2"), host(request, "m3")],
        foreign_members: vec![],
        configs: vec![],
        surroundings: Some(Surroundings::default()),
    }
}

/// Gives a host everything that is installed before its member starts.
pub(crate) fn prepare(target: &mut ObservedTarget, manifest: Option<String>) {
    for (_, state) in &mut target.certificates {
        *state = PairState::Valid;
    }
    target.ca_file = CaFileState::Trusted;
    target.manifest = manifest;
}
