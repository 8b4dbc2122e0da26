//! Builds a cluster with one master and some traits. w1 is always a worker.

use std::fs;

use anyhow::{Result, ensure};
use etcdha_testbed::kubernetes::KUBEADM_CONFIG;
use etcdha_testbed::{BedConfig, Host, wait};
use serde_json::{Value, json};

use super::traits::Trait;
use crate::kubernetes::masters::{Masters, READY};
use crate::support::PROGRAM;
use crate::three_masters::apply::{discover_as_documented, read};

pub(super) const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];
pub(super) const COMPONENTS: [&str; 3] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

/// The cluster, and the traits that it has.
pub(super) struct Cluster {
    pub(super) masters: Masters,
    pub(super) traits: Vec<&'static Trait>,
}

/// How kubeadm sets the cluster up.
pub(super) struct Setup {
    /// More fields of the ClusterConfiguration.
    pub(super) config: Value,
    /// The hosts that join as workers.
    pub(super) workers: Vec<&'static str>,
}

impl Setup {
    /// Adds a flag to a section of the ClusterConfiguration.
    pub(super) fn flag(&mut self, section: &str, name: &str, value: &str) {
        push(
            &mut self.config[section]["extraArgs"],
            json!({"name": name, "value": value}),
        );
    }
}

/// The manifests of m1, in the order of [`COMPONENTS`], as an operator edits them.
pub(super) struct Pods(pub(super) [Value; 3]);

impl Pods {
    pub(super) fn container(&mut self, index: usize) -> &mut Value {
        &mut self.0[index]["spec"]["containers"][0]
    }

    /// Replaces the flag of that name, or adds it.
    pub(super) fn set_flag(&mut self, index: usize, flag: &str) {
        let (name, _) = flag.split_once('=').unwrap();
        let command = self.container(index)["command"].as_array_mut().unwrap();
        command.retain(|word| !word.as_str().unwrap().starts_with(&format!("{name}=")));
        command.push(flag.into());
    }

    /// Mounts a path of the host at the same path.
    pub(super) fn mount(&mut self, index: usize, path: &str, kind: &str, is_read_only: bool) {
        let name = path.replace(['/', '.'], "-").trim_matches('-').to_owned();
        let mount = json!({"name": name, "mountPath": path, "readOnly": is_read_only});
        push(&mut self.container(index)["volumeMounts"], mount);
        let volume = json!({"name": name, "hostPath": {"path": path, "type": kind}});
        push(&mut self.0[index]["spec"]["volumes"], volume);
    }
}

/// Appends to a list that may not exist yet.
pub(super) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}

pub(super) fn manifest_path(component: &str) -> String {
    format!("/etc/kubernetes/manifests/{component}.yaml")
}

/// The command line of a program on a host; empty if it does not run.
pub(super) fn command_line(host: &Host, program: &str) -> String {
    let pattern = format!("^[^ ]*{program} ");
    host.run(&["pgrep", "--list-full", "--full", &pattern])
        .unwrap()
        .stdout
}

impl Cluster {
    pub(super) fn build(traits: &[&'static Trait]) -> Self {
        let mut cluster = Self {
            masters: Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&NODES)),
            traits: traits.to_vec(),
        };
        let mut setup = Setup {
            config: json!({}),
            workers: vec!["w1"],
        };
        traits
            .iter()
            .for_each(|found| (found.before_init)(&cluster, &mut setup));
        let fields = setup.config.as_object().unwrap().iter();
        let settings = Vec::from_iter(fields.map(|(name, value)| format!("{name}: {value}")));
        cluster.masters.init(&settings.join("\n"));
        traits
            .iter()
            .for_each(|found| (found.before_join)(&cluster));
        let workers = Vec::from_iter(setup.workers.iter().map(|name| cluster.host(name)));
        cluster.masters.join().workers(&workers).unwrap();
        let secret = "create secret generic old --from-literal=a=b";
        cluster.kubectl("m1", secret).unwrap();
        cluster.wait_for_kube_proxies(1 + workers.len());
        cluster.edit_pods();
        traits.iter().for_each(|found| (found.at_last)(&cluster));
        cluster
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.traits.iter().any(|found| found.name == name)
    }

    pub(super) fn host(&self, name: &str) -> &Host {
        self.masters.host(name)
    }

    /// The name of a host's Node.
    pub(super) fn node_name(&self, host: &'static str) -> &'static str {
        let is_renamed = host == "m2" && self.has("other Node name") && self.has("m2 is a worker");
        if is_renamed { "pi-2.lan" } else { host }
    }

    /// Runs kubectl on a master. No argument may contain a space.
    pub(super) fn kubectl(&self, on: &str, line: &str) -> Result<String> {
        let arguments: Vec<_> = line.split(' ').collect();
        Ok(self.masters.kubectl(on).run(&arguments)?.stdout)
    }

    pub(super) fn node(&self, host: &'static str) -> Value {
        let kubectl = self.masters.kubectl("m1");
        kubectl.get_json(&["node", self.node_name(host)]).unwrap()
    }

    pub(super) fn discover(&self) {
        discover_as_documented(&self.masters);
    }

    /// What a refusal must leave as it is.
    pub(super) fn state(&self) -> [String; 3] {
        let maps = "get configmaps --all-namespaces --output=jsonpath={.items[*].data}";
        [
            fs::read_to_string(self.masters.file("etcdha.yaml")).unwrap(),
            self.kubectl("m1", maps).unwrap(),
            read(self.host("m2"), "/etc/hosts"),
        ]
    }

    /// Starts kubeadm's CoreDNS with these fields in its pods. Its image is a stand-in that answers
    /// no probe.
    pub(super) fn start_dns(&self, mut pod: Value) {
        let addon = ["kubeadm", "init", "phase", "addon", "coredns"];
        let command = [&addon[..], &["--config", KUBEADM_CONFIG]].concat();
        self.host("m1").check(&command).unwrap();
        pod["containers"] =
            json!([{"name": "coredns", "livenessProbe": null, "readinessProbe": null}]);
        let patch = json!({"spec": {"template": {"spec": pod}}});
        for line in [
            format!("patch deployment coredns --patch={patch}"),
            "rollout status deployment coredns --timeout=240s".to_owned(),
        ] {
            self.kubectl("m1", &format!("--namespace=kube-system {line}"))
                .unwrap();
        }
    }

    fn wait_for_kube_proxies(&self, count: usize) {
        let get = "get daemonset kube-proxy --namespace=kube-system --output=jsonpath={.status.numberReady}";
        wait::until("all kube-proxies to run", READY, || {
            let ready = self.kubectl("m1", get)?;
            ensure!(ready == count.to_string(), "{ready} run");
            Ok(())
        })
        .unwrap();
    }

    /// Writes the manifests that the traits edit, and waits for their new processes.
    fn edit_pods(&self) {
        let m1 = self.host("m1");
        let parse =
            |component| serde_saphyr::from_str(&read(m1, &manifest_path(component))).unwrap();
        let before: [Value; 3] = COMPONENTS.map(parse);
        let mut pods = Pods(before.clone());
        self.traits
            .iter()
            .for_each(|found| (found.edit_pods)(self, &mut pods));
        // The apiserver comes first, because the others exit if they start without it.
        for (index, component) in COMPONENTS.into_iter().enumerate() {
            if pods.0[index] == before[index] {
                continue;
            }
            let old = command_line(m1, component);
            let text = serde_saphyr::to_string(&pods.0[index]).unwrap();
            m1.write_manifest(&format!("{component}.yaml"), &text)
                .unwrap();
            wait::until(&format!("a new {component}"), READY, || {
                let now = command_line(m1, component);
                ensure!(now.lines().count() == 1 && now != old, "{now}");
                Ok(())
            })
            .unwrap();
            self.masters.kubectl("m1").wait_ready(READY).unwrap();
        }
        // The others may have lost their leases meanwhile, and exited.
        wait::until("the controllers to work", READY, || {
            self.kubectl("m1", "create deployment probe --image=none --replicas=0")
                .ok();
            self.kubectl("m1", "rollout status deployment probe --timeout=5s")?;
            ensure!(!command_line(m1, "kube-scheduler").is_empty());
            Ok(())
        })
        .unwrap();
    }
}
