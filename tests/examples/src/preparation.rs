//! A host that `node prepare` has yet to work on.

use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use std::collections::BTreeMap;

use etcdha_inventory::node_setup::{
    BINARY_ON_HOST, BackupJobs, FoundFile, FrontEndHost, FrontEnds, HostProgram, HostToPrepare,
    KernelState, NodeSetup, ProxyHost, ResolvedName, Services, UnitFacts,
};

use etcdha_inventory::Fact;
use etcdha_model::ClusterSpec;
use etcdha_model::host::{Module, Setting};

use crate::job_host;

/// Returns a kernel setting that has to be 1.
pub fn setting(name: &str, found: Option<&str>, is_kept: bool) -> Setting {
    Setting {
        name: name.to_owned(),
        required: "1",
        found: found.map(str::to_owned),
        is_persistent: is_kept,
        overridden_by: None,
    }
}

/// Returns m1 as a host that needs every change. It can't resolve the name m2.
pub fn unprepared_host() -> HostToPrepare {
    let resolved = |name: &str, addresses| ResolvedName {
        name: name.to_owned(),
        owner: name.parse().unwrap(),
        addresses,
    };
    HostToPrepare {
        name: "m1".parse().unwrap(),
        runs_pods: true,
        kernel: KernelState {
            swaps: vec!["/swap.img".into()],
            fstab_swaps: vec!["/swap.img none swap sw 0 0".into()],
            swap_units: vec!["dev-zram0.swap".into()],
            modules: vec![Module {
                name: "br_netfilter",
                is_installed: true,
                is_loaded: false,
                is_persistent: false,
            }],
            settings: vec![
                setting("net.ipv4.ip_forward", Some("0"), false),
                setting("net.bridge.bridge-nf-call-iptables", None, false),
            ],
            ..KernelState::default()
        },
        names: vec![
            resolved("m1", vec![[127, 0, 1, 1].into()]),
            resolved("m2", Vec::new()),
        ],
        has_name_problems: true,
        modes: BTreeMap::new(),
        masked: Vec::new(),
        modules: None,
        settings: None,
        fstab: "/dev/sda1 / ext4 defaults 0 1\n/swap.img none swap sw 0 0\n".into(),
        hosts: Some(b"127.0.1.1 m1\n".to_vec()),
    }
}

/// Returns what is installed on nodes to which etcdha has not given a front end, a proxy or a job.
pub fn empty_setup(spec: &ClusterSpec, facts: &ClusterNodes) -> NodeSetup {
    let front_end = |node: &NodeFacts| FrontEndHost {
        name: node.member.name.clone(),
        root: Some(format!("{}:/", node.member.name).into()),
        files: [(
            "/etc/hosts".into(),
            FoundFile {
                bytes: b"127.0.0.1 localhost\n".to_vec(),
                mode: 0o644,
            },
        )]
        .into(),
        ca: node.has_joined().then(|| "the CA".to_owned()),
        has_client: false,
        has_ip_vs: Some(true),
        serves: node.has_apiserver(),
        reaches_apiserver: false,
        kubelet_server: None,
        has_joined: node.has_joined(),
        has_empty_dir: false,
        has_state: false,
        unit: Some(UnitFacts { is_on: false }),
        program: Some((BINARY_ON_HOST.into(), HostProgram::Present)),
        shows_processes: true,
        kernel: None,
    };
    let proxy = |node: &NodeFacts| ProxyHost {
        name: node.member.name.clone(),
        services: Services {
            program: Some((BINARY_ON_HOST.into(), HostProgram::Present)),
            ..Services::default()
        },
        programs: ["/usr/bin/apt-get".into()].into(),
        booleans_off: Vec::new(),
        has_ip_vs: Some(true),
        has_interface: true,
    };
    let new_hosts = facts.nodes_to_join().into_iter().map(|name| HostToPrepare {
        name,
        names: Vec::new(),
        has_name_problems: false,
        ..unprepared_host()
    });
    NodeSetup {
        packages: Fact::Absent,
        preparation: Fact::Known(new_hosts.collect()),
        kubelet_units: Fact::Known(BTreeMap::new()),
        certificates: Fact::Known(Vec::new()),
        front_ends: Fact::Known(FrontEnds {
            hosts: facts.nodes.iter().map(front_end).collect(),
            ca: "the CA".to_owned(),
        }),
        proxies: Fact::Known(facts.nodes.iter().map(proxy).collect()),
        dns: Fact::Absent,
        components: Fact::Absent,
        upgrade: Fact::NotCollected,
        workloads: Fact::NotCollected,
        renewal: Fact::Absent,
        backup_jobs: Fact::Known(BackupJobs {
            hosts: spec
                .members
                .iter()
                .map(|member| job_host(&member.name))
                .collect(),
            ..BackupJobs::default()
        }),
    }
}
