//! Two hosts that get the same manifests, one with the real kubelet and one with the stand-in.
//!
//! Invariant: a fact is compared only after both hosts were given the time they need.

use std::fmt::Debug;
use std::time::Duration;

use etcdha_testbed::kubernetes::{
    ETCD, KUBEADM_CONFIG, Kubernetes, KubernetesConfig, write_kubeadm_config,
};
use etcdha_testbed::{
    Bed, BedConfig, Binaries, ContainerStatus, Host, HostConfig, KubeletConfig, PodStatus, wait,
};

use crate::support::{PROGRAM, bed};

/// The kubelet syncs a pod once a minute unless something happens, and waits 10 to 15 s after each
/// failure; a busy machine doubles both.
pub(super) const SOON: Duration = Duration::from_secs(240);

/// A bed with the hosts `real` and `like`.
pub(super) struct Pair {
    bed: Bed,
}

impl Pair {
    pub(super) fn new() -> Pair {
        let bed = bed(["real", "like"]);
        bed.host("real")
            .start_kubernetes(KubernetesConfig::new(ETCD))
            .unwrap();
        Self::with_stand_in(bed, KubeletConfig::new())
    }

    /// The real kubelet is kubeadm's, with a kubeconfig whose apiserver was never started.
    pub(super) fn without_apiserver() -> Pair {
        let hosts = BedConfig::new(PROGRAM).systemd_hosts(&["real"]);
        let bed = Bed::new(hosts.host(HostConfig::named("like"))).unwrap();
        let real = bed.host("real");
        write_kubeadm_config(real, "").unwrap();
        for phase in ["certs ca", "kubeconfig kubelet", "kubelet-start"] {
            let line = format!("kubeadm init phase {phase} --config {KUBEADM_CONFIG}");
            real.check(&line.split(' ').collect::<Vec<_>>()).unwrap();
        }
        Self::with_stand_in(bed, KubeletConfig::new().without_apiserver())
    }

    fn with_stand_in(bed: Bed, stand_in: KubeletConfig) -> Pair {
        let etcd = Binaries::find().etcd(ETCD).unwrap();
        let mut stand_in = stand_in.program("etcd", &etcd);
        if Kubernetes::find().version().unwrap().minor < 22 {
            stand_in = stand_in.overlapping();
        }
        bed.host("like").start_kubelet(stand_in).unwrap();
        Pair { bed }
    }

    /// Runs `find` on both hosts in parallel, asserts that the results are equal, and returns one.
    pub(super) fn assert_same<T, F>(&self, what: &str, find: F) -> T
    where
        T: PartialEq + Debug + Send,
        F: Fn(&Host) -> T + Sync,
    {
        let (real, stand_in) = std::thread::scope(|scope| {
            let real = scope.spawn(|| find(self.bed.host("real")));
            let stand_in = find(self.bed.host("like"));
            (real.join().unwrap(), stand_in)
        });
        assert_eq!(
            stand_in, real,
            "{what}: the stand-in's is left, the real kubelet's right"
        );
        real
    }

    /// Writes a manifest on both hosts, the real one first.
    pub(super) fn write(&self, file: &str, text: &str) {
        for host in self.bed.hosts() {
            host.write_manifest(file, text).unwrap();
        }
    }

    /// Removes a manifest on both hosts.
    pub(super) fn remove(&self, file: &str) {
        for host in self.bed.hosts() {
            host.remove_manifest(file).unwrap();
        }
    }
}

/// Returns a pod on the host's network that runs etcd's image. `body` holds the fields of its only
/// container besides name and image, and the rest of the pod's spec, indented by four and two
/// spaces.
pub(super) fn manifest(name: &str, body: &str) -> String {
    let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
    format!(
        "apiVersion: v1
kind: Pod
metadata:
  name: {name}
  namespace: kube-system
  annotations:
    mark: one
spec:
  hostNetwork: true
  containers:
  - name: {name}
    image: registry.local/etcd:{tag}
{body}"
    )
}

/// A command that runs etcd without TLS. Port 0 means any port.
pub(super) fn etcd_command(port: u16) -> String {
    format!(
        "    command:
    - etcd
    - --data-dir=/tmp/data
    - --listen-client-urls=http://127.0.0.1:{port}
    - --advertise-client-urls=http://127.0.0.1:{port}
    - --listen-peer-urls=http://127.0.0.1:{}
",
        if port == 0 { 0 } else { port + 1 }
    )
}

/// Waits until the pod and its only container satisfy `condition`, and returns both.
pub(super) fn wait_for(
    host: &Host,
    pod: &str,
    what: &str,
    condition: impl Fn(&PodStatus, &ContainerStatus) -> bool,
) -> (PodStatus, ContainerStatus) {
    wait::until(&format!("{pod} on {}: {what}", host.name()), SOON, || {
        let found = host.pod(pod)?;
        let matching = found.as_ref().and_then(|found| {
            let container = found.containers.first()?;
            condition(found, container).then(|| (found.clone(), container.clone()))
        });
        matching.ok_or_else(|| anyhow::anyhow!("found {found:?}"))
    })
    .unwrap()
}

/// Waits until the pod's container has a process.
pub(super) fn wait_running(host: &Host, pod: &str) -> (PodStatus, ContainerStatus) {
    wait_for(host, pod, "a process", |_, container| {
        container.pid.is_some()
    })
}

/// Waits until nothing is left of a pod.
pub(super) fn wait_gone(host: &Host, pod: &str) {
    wait::until(
        &format!("{pod} on {} to be gone", host.name()),
        SOON,
        || {
            let found = host.pod(pod)?;
            anyhow::ensure!(found.is_none(), "found {found:?}");
            Ok(())
        },
    )
    .unwrap();
}
