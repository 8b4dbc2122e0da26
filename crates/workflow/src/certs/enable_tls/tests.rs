//! Facts for the planner of `certs enable-tls`, which `member::quorum_tests` plays.

use etcdha_clients::etcd::ClusterView;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::ClusterSpec;
use etcdha_model::systemd::ServiceFile;

use super::observe::ObservedMember;
use super::{EnableTlsRequest, Observed};
use crate::node::etcd_setup::EtcdSetup;

const POD: &str = "apiVersion: v1
kind: Pod
metadata:
  name: etcd
spec:
  containers:
  - name: etcd
    image: etcd
    command:
    - etcd
    - --listen-client-urls=http://10.0.0.11:2379
    - --advertise-client-urls=http://10.0.0.11:2379
    - --listen-peer-urls=http://10.0.0.11:2380
    - --initial-advertise-peer-urls=http://10.0.0.11:2380
";

const CLUSTER_FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
    etcd: {version: 3.5.16}\nmembers: [{name: m1, address: 10.0.0.11}]\n";

/// Returns the request and the facts for the members of `view`, none of which has TLS yet.
pub(crate) fn plain_cluster(spec: &ClusterSpec, view: ClusterView) -> (EnableTlsRequest, Observed) {
    let file = |text: &str| ServiceFile {
        text: text.to_owned(),
        ..ServiceFile::default()
    };
    let pod = StaticPod::parse(POD.as_bytes()).unwrap();
    let setup = EtcdSetup::of_pod("/etcd.yaml".into(), &pod).unwrap();
    let members = spec.members.iter().zip(&view.members);
    let members = members.map(|(member, listed)| ObservedMember {
        spec: member.clone(),
        listed: listed.clone(),
        setup: setup.clone(),
        file: file(POD),
        account: None,
        has_client_tls: false,
        has_peer_tls: false,
    });
    let observed = Observed {
        nodes: Vec::new(),
        members: members.collect(),
        view,
        plain_apiservers: Vec::new(),
        cluster_file: file(CLUSTER_FILE),
        may_edit: Ok(()),
    };
    let request = EnableTlsRequest {
        spec: spec.clone().into(),
        file: "etcdha.yaml".into(),
        close_plain: false,
        allow_quorum_risk: false,
        wait_seconds: 1,
    };
    (request, observed)
}
