//! Hosts on which nothing is wrong, with members, apiservers and front ends.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_inventory::node_setup::{BINARY_ON_HOST, HostProgram, JobHost, Services};
use etcdha_inventory::{
    Access, ApiserverPod, ApiserverRow, ClusterFile, DataDirectory, EtcdProcess, EtcdSetup, Fact,
    HostFacts, Inventory, KubernetesView, MANIFEST_DIR, StartFile,
};
use etcdha_manifest::EtcdService;
use etcdha_model::etcd::ClusterView;
use etcdha_model::kubernetes::{NodeState, ProcessIdentity};
use etcdha_model::systemd::{Service, ServiceFile, Specifiers};
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_steps::{ApiserverTarget, CredentialFiles, EtcdUse};
use serde_json::json;

/// A manifest of etcd 3.5.16, to which a test can append flags.
pub const POD: &str = "apiVersion: v1
kind: Pod
metadata:
  name: etcd
spec:
  containers:
  - name: etcd
    image: registry.k8s.io/etcd:3.5.16-0
    command:
    - etcd
    - --name=a
";

pub fn name(number: u64) -> NodeName {
    format!("m{number}").parse().unwrap()
}

/// Reads a manifest as if it were at kubeadm's path.
pub fn setup_of(manifest: &str) -> EtcdSetup {
    EtcdSetup::of_manifest(Path::new(MANIFEST_DIR).join("etcd.yaml"), manifest).unwrap()
}

pub fn with_nodes(nodes: Vec<(NodeName, NodeState)>) -> Fact<KubernetesView> {
    Fact::Known(KubernetesView {
        nodes,
        ..KubernetesView::default()
    })
}

fn file(path: &Path, text: &str) -> ServiceFile {
    ServiceFile {
        path: path.to_owned(),
        mode: 0o600,
        text: text.into(),
    }
}

/// Returns a cluster without Kubernetes, in which every host has this manifest.
pub fn inventory(spec: &ClusterSpec, view: ClusterView, manifest: &str) -> Inventory {
    let mut inventory = Inventory::new(Some(spec.clone()), "2027-01-01T00:00:00Z".parse().unwrap());
    let setup = setup_of(manifest);
    let releases = view
        .members
        .iter()
        .filter_map(|member| Some(member.release()?.minor()));
    let oldest_release = releases.min();
    let stored = view
        .members
        .iter()
        .map(|member| json!({"id": member.info.id.0, "isLearner": member.info.is_learner}));
    let stored = json!({"members": Vec::from_iter(stored), "oldestRelease": oldest_release});
    for host in &mut inventory.hosts {
        host.access = Fact::Known(Access::Ssh);
        host.setup = Fact::Known(setup.clone());
        host.start_file = Fact::Known(StartFile {
            file: file(&setup.path, manifest),
            can_restart: true,
        });
        host.process = Fact::Known(EtcdProcess {
            pid: 1,
            started: 1,
            changed: None,
        });
        host.data = Fact::Known(DataDirectory {
            path: "/var/lib/etcd".into(),
            log: "/var/lib/etcd/member/wal".into(),
            has_log: true,
            has_remains: false,
            free_bytes: Fact::Known(1 << 30),
            removed: Vec::new(),
        });
        host.database = Fact::Known(serde_json::from_value(stored.clone()).unwrap());
        let owner = view
            .members
            .iter()
            .find(|member| member.info.name == host.name.as_str());
        host.log_owner = owner.map_or(Fact::Absent, |owner| {
            Fact::Known((owner.info.id, view.cluster_id))
        });
        host.programs = Fact::Known(BTreeMap::new());
        host.flawed_tls_files = Fact::Known(Vec::new());
        host.front_end = Fact::Absent;
        host.drains = Fact::Known(Vec::new());
    }
    if let Some(oldest) = oldest_release {
        let ids = view.members.iter().map(|member| member.info.id);
        inventory.etcd_details.cluster_versions = ids.map(|id| (id, Fact::Known(oldest))).collect();
    }
    inventory.etcd = Fact::Known(view);
    inventory.apiservers = Fact::Known(Vec::new());
    inventory.kubernetes = Fact::Absent;
    inventory.operator.cluster_file = Fact::Known(ClusterFile {
        file: file(Path::new("/etcdha.yaml"), &spec.render()),
        may_edit: Ok(()),
    });
    inventory
}

/// Lets systemd start a host's member, with these variables.
pub fn run_as_service(host: &mut HostFacts, variables: &str) {
    let text = "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/usr/bin/etcd\n";
    let unit = file(Path::new("/etc/systemd/system/etcd.service"), text);
    let specifiers = Specifiers {
        unit: "etcd.service".to_owned(),
        ..Specifiers::default()
    };
    let mut service = Service::of_files(vec![unit.clone()], &specifiers);
    service
        .files
        .push(file(Path::new("/etc/etcd.env"), variables));
    let service = EtcdService {
        service,
        config: None,
    };
    host.setup = Fact::Known(EtcdSetup::of_service(unit.path.clone(), service));
    host.start_file = Fact::Known(StartFile {
        file: unit,
        can_restart: true,
    });
}

/// Gives the first masters an apiserver that uses only their own member. A worker, which becomes the
/// last of the hosts, has a front end with all of them.
pub fn add_apiservers(inventory: &mut Inventory, count: u64) {
    let address = |number| format!("10.0.0.1{number}:6443");
    let row = |number| {
        let url = format!("https://{}", address(number));
        let target = ApiserverTarget {
            name: name(number),
            url: url.parse().unwrap(),
            process: ProcessIdentity::default(),
            credentials: CredentialFiles::Kubeconfig {
                on: name(number).to_string(),
                path: "/etc/kubernetes/admin.conf".into(),
            },
        };
        ApiserverRow {
            node: name(number).to_string(),
            url,
            on_disk: None,
            running: None,
            ready: Ok(()),
            version: None,
            manifest_problem: None,
            pod: Fact::Known(ApiserverPod {
                path: "/kube-apiserver.yaml".into(),
                etcd: EtcdUse::default(),
                is_in_effect: true,
                had_recent_outage: false,
                target: Some(target),
            }),
        }
    };
    inventory.apiservers = Fact::Known((1..=count).map(row).collect());
    inventory.hosts.retain(|host| host.name.as_str() != "w1");
    let mut worker = HostFacts::new("w1".parse().unwrap());
    worker.access = Fact::Known(Access::Ssh);
    worker.front_end = Fact::Known(
        (1..=count)
            .map(|number| address(number).parse().unwrap())
            .collect(),
    );
    worker.drains = Fact::Known(Vec::new());
    inventory.hosts.push(worker);
}

/// Returns a host with systemd and etcdha that has no backup job.
pub fn job_host(name: &NodeName) -> JobHost {
    JobHost {
        name: name.clone(),
        root: format!("{name}:/").into(),
        shows_processes: true,
        is_controllable: true,
        usual_program: BINARY_ON_HOST.into(),
        services: Services {
            program: Some((BINARY_ON_HOST.into(), HostProgram::Present)),
            ..Services::default()
        },
        existing: [].into(),
        apiserver_tls: None,
        listeners: Vec::new(),
    }
}
