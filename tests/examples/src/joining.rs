//! Hosts that are to join, and the first member that they join.

use std::collections::BTreeMap;

use etcdha_inventory::joining::{CaFileState, Joining, JoiningHost, PortState};
use etcdha_inventory::{MemberConfig, PairState, read_pod};
use etcdha_model::etcd::Consistency;
use etcdha_model::host::DataDirState;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, MemberId, NodeName, Revision};
use etcdha_pki::{Strictness, TemplateSet, kinds_for};

use crate::spec_of;

/// The manifest of etcd that kubeadm writes for a first master.
pub const KUBEADM_POD: &str = include_str!("../../data/manifests/etcd-kubeadm-1.20.yaml");

/// Returns the configuration of kubeadm's first member on m1, with one more flag.
pub fn first_member(id: u64, flag: &str) -> MemberConfig {
    let name = "    - --name=";
    let mut config = MemberConfig::unknown(&spec_of(3).members[0], MemberId(id));
    config.is_reachable = true;
    let file = ServiceFile {
        path: "/etc/kubernetes/manifests/etcd.yaml".into(),
        mode: 0o600,
        text: KUBEADM_POD
            .replace(name, &format!("    - --{flag}\n{name}"))
            .into(),
    };
    read_pod(&mut config, &file);
    config
}

pub fn templates() -> TemplateSet {
    TemplateSet::parse(&BTreeMap::new(), "", Strictness::Lenient)
        .unwrap()
        .value
}

/// Returns the facts for a join of these hosts, on which nothing is installed yet.
pub fn empty_hosts(spec: &ClusterSpec, names: &[NodeName]) -> Joining {
    let host = |name: &NodeName| {
        let kinds = kinds_for(spec.member(name).unwrap()).into_iter();
        JoiningHost {
            name: name.clone(),
            data_dir: DataDirState::Empty,
            resolved_data_dir: spec.etcd.data_dir.clone(),
            manifest: None,
            service: None,
            earlier_attempts: 0,
            is_kubelet_down: false,
            other_etcd_manifests: Vec::new(),
            ports: vec![(2380, PortState::Free), (2379, PortState::Free)],
            free_bytes: 40 << 30,
            certificates: kinds.map(|kind| (kind, PairState::Missing)).collect(),
            subjects: Vec::new(),
            outdated_files: Vec::new(),
            ca_file: CaFileState::Missing,
            peer_ca_file: None,
            shared_files: Vec::new(),
        }
    };
    Joining {
        ca_key: None,
        consistency: Ok(Consistency {
            revision: Revision(50),
            hash: 1,
            members: 1,
        }),
        clocks: vec![("m1".into(), 0)],
        ca: Ok("CN=etcd-ca".into()),
        ca_fallback_node: None,
        peer_ca: None,
        templates: templates(),
        hosts: names.iter().map(host).collect(),
        links: Vec::new(),
    }
}
