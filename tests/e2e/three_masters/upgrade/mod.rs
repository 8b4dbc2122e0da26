//! Upgrades of Kubernetes, from the release before that of the hosts' disk image.

mod by_kubeadm;
mod failures;
mod layouts;
mod while_in_use;

use std::thread;

use etcdha_testbed::kubernetes::{Installer, Kubernetes};
use etcdha_testbed::wait;
use serde_json::json;

use super::apply::read;
use super::bare::{bare, declare, edit, is_complete};
use super::rotation::kubectl;
use super::writer::pod_of_script;
use crate::kubernetes::masters::{ETCD, Masters, READY};
use crate::takeover::fixture::{etcdha, shell};

/// The port on which the pods of [`deploy_web`] serve.
const WEB_PORT: u16 = 9443;

/// Returns the old release and the new one.
fn releases() -> [String; 2] {
    let new = Kubernetes::find();
    [new.previous().version(), new.version()].map(|version| version.unwrap().to_string())
}

/// Prepares bare hosts, so that `apply` creates a cluster of the release before the hosts' own.
pub(super) fn install_previous_release(masters: &Masters, nodes: &[&str]) {
    install_with(masters, nodes, Installer::Files);
}

fn install_with(masters: &Masters, nodes: &[&str], installer: Installer) {
    thread::scope(|scope| {
        for host in nodes.iter().map(|name| masters.host(name)) {
            scope.spawn(move || {
                Kubernetes::find()
                    .install_previous(host, installer)
                    .unwrap();
            });
        }
    });
    pin_etcd_image(masters);
}

/// The hosts have no image of the etcd that their kubeadm would choose.
fn pin_etcd_image(masters: &Masters) {
    let tag = format!(
        "etcd: {{local: {{imageTag: {}-0}}}}\nnetworking:",
        Kubernetes::find().etcd_tag(ETCD).unwrap()
    );
    edit(masters, "kubeadm.yaml", "networking:", &tag);
}

/// Writes the cluster file for the old release, with `more` settings.
fn declare_old(masters: &Masters, nodes: &[&str], more: &str) {
    let [old, _] = releases();
    declare(
        masters,
        nodes,
        &format!("kubernetes: {{version: {old}}}\n{more}"),
    );
}

pub(super) fn old_cluster(nodes: &[&str], installer: Installer) -> Masters {
    let masters = bare(nodes);
    install_with(&masters, nodes, installer);
    declare_old(&masters, nodes, "");
    etcdha(&masters, 0, "apply --yes");
    masters.record_writes();
    masters
}

/// Changes the one line.
pub(super) fn declare_new(masters: &Masters) {
    let [old, new] = releases();
    edit(masters, "etcdha.yaml", &old, &new);
}

/// Starts a Deployment that has a pod on each of two workers, and a budget that lets this many be down.
fn deploy_web(masters: &Masters, unavailable: u8) {
    let script = format!("exec openssl s_server -nocert -www -accept {WEB_PORT}");
    let mut pod = pod_of_script(masters.host("w2"), &script);
    let container = &mut pod["containers"][0];
    container["ports"] = json!([{"containerPort": WEB_PORT}]);
    container["readinessProbe"] = json!({"tcpSocket": {"port": WEB_PORT}, "periodSeconds": 1});
    let (metadata, labels) = (json!({"name": "web"}), json!({"app": "web"}));
    let selector = json!({"matchLabels": labels});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
         "spec": {"replicas": 2, "selector": selector, "template": template}},
        {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
         "spec": {"maxUnavailable": unavailable, "selector": selector}},
    ]});
    let m1 = masters.host("m1");
    m1.write("/root/web.json", &objects.to_string()).unwrap();
    kubectl(masters, "apply -f /root/web.json");
    kubectl(
        masters,
        "wait --for=jsonpath={.status.currentHealthy}=2 --timeout=120s pdb/web",
    );
}

/// Checks that everything runs the new release, and that nothing of the upgrade is left.
fn assert_upgraded(masters: &Masters, nodes: &[&str]) {
    let [old, new] = releases();
    is_complete(masters, nodes);
    for objects in ["nodes", "pods,daemonsets", "configmap/kubeadm-config"] {
        let fields = "{..kubeletVersion} {..spec.containers[*].image} {.data} {..labels} \
                      cordoned={..unschedulable}";
        let jsonpath = format!("--output=jsonpath={fields}");
        wait::until("the new release in the API", READY, || {
            let text = masters
                .kubectl("m1")
                .run(&["-n", "kube-system", "get", objects, &jsonpath])?
                .stdout;
            let is_left = [&old, "upgrading", "cordoned=true"]
                .iter()
                .any(|it| text.contains(it));
            anyhow::ensure!(text.contains(&new) && !is_left, "{objects}: {text}");
            Ok(())
        })
        .unwrap();
    }
    for host in nodes.iter().map(|name| masters.host(name)) {
        shell(
            host,
            &format!("kubeadm version | grep -F {new}; kubectl version --client | grep -F {new}"),
        );
        shell(host, "test -z \"$(ls -A /usr/bin | grep etcdha-)\"");
    }
    let status = etcdha(masters, 0, "status");
    assert!(!status.contains(&old), "{status}");
}

fn apiserver_manifest(masters: &Masters, name: &str) -> String {
    read(
        masters.host(name),
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
    )
}

/// Upgrades a cluster of [`install_previous_release`] by hand, beginning with m1.
pub(super) fn kubeadm_upgrade(masters: &Masters, nodes: &[&str]) {
    for name in nodes {
        kubeadm_upgrade_node(masters, name);
    }
    kubectl(
        masters,
        "-n kube-system rollout status daemonset kube-proxy --timeout=240s",
    );
}

fn kubeadm_upgrade_node(masters: &Masters, name: &str) {
    let (host, [_, version]) = (masters.host(name), releases());
    Kubernetes::find().install(host, "kubeadm").unwrap();
    // The hosts have no CoreDNS.
    let ignored = "--ignore-preflight-errors=CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration";
    let first = ["apply", &version, "--yes", ignored];
    let part: &[&str] = if name == "m1" { &first } else { &["node"] };
    host.check(&[&["kubeadm", "upgrade"], part].concat())
        .unwrap();
    for program in ["kubelet", "kubectl"] {
        Kubernetes::find().install(host, program).unwrap();
    }
    shell(host, "systemctl restart kubelet");
}
