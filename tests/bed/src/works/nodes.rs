//! Asks with kubectl whether every node of Kubernetes does its work.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::declared::Declared;
use super::members::Member;
use crate::kubernetes::Kubectl;
use crate::{Host, wait};

const TIMEOUT: &str = "--request-timeout=10s";

/// Makes the name of each check's pods a new one, because a restore may bring earlier ones back.
static CHECKS: AtomicUsize = AtomicUsize::new(0);

fn kubectl(master: &Host, line: &str) -> Result<String> {
    let arguments = Vec::from_iter(line.split(' ').chain([TIMEOUT]));
    Ok(admin(master)?.run(&arguments)?.stdout)
}

fn admin(master: &Host) -> Result<Kubectl<'_>> {
    let kubectl = Kubectl::admin(master)?;
    Ok(match new_address(master) {
        Some(address) => kubectl.server(&format!("https://{address}:6443")),
        None => kubectl,
    })
}

/// Returns the address of a master that has lost the one which the bed has given it.
fn new_address(master: &Host) -> Option<std::net::Ipv4Addr> {
    let manifest = std::fs::read_to_string(master.manifest_path("kube-apiserver.yaml")).ok()?;
    let (_, rest) = manifest.split_once("--advertise-address=")?;
    let address = rest.lines().next()?.parse().ok()?;
    let former = master.address();
    (address != former && !super::declared::has_now(master, former.into())).then_some(address)
}

pub(super) fn check(cluster: &Declared<'_>, deadline: Duration) -> Result<()> {
    let mut renewals = Vec::new();
    for (name, host) in &cluster.nodes {
        let what = format!("{name} to read its Node and its Lease with its own kubeconfig");
        renewals.push(wait::until(&what, deadline, || last_renewal(name, host))?);
    }
    run_a_pod_on_each_node(cluster, deadline)?;
    for ((name, host), first) in cluster.nodes.iter().zip(renewals) {
        wait::until(&format!("{name} to renew its Lease"), deadline, || {
            // A kubelet renews it every ten seconds, and each question starts two processes.
            std::thread::sleep(Duration::from_millis(500));
            ensure!(
                last_renewal(name, host)? != first,
                "it has not since {first}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

/// The kubelet's kubeconfig leads through the same endpoint as the kubelet's own requests.
fn last_renewal(node: &str, host: &Host) -> Result<String> {
    let get = [
        "kubectl",
        "--kubeconfig=/etc/kubernetes/kubelet.conf",
        TIMEOUT,
        "get",
    ];
    host.check(&[&get[..], &["node", node]].concat())?;
    let time = "--output=jsonpath={.spec.renewTime}";
    let lease = ["lease", node, "--namespace=kube-node-lease", time];
    Ok(host.check(&[&get[..], &lease].concat())?.stdout)
}

/// The pods of a DaemonSet need the controller manager, the scheduler and every kubelet.
fn run_a_pod_on_each_node(cluster: &Declared<'_>, deadline: Duration) -> Result<()> {
    let name = format!("check-{}", CHECKS.fetch_add(1, Ordering::Relaxed));
    let master = cluster.masters[0];
    let images = master
        .check(&["ctr", "-n=k8s.io", "images", "ls", "-q"])?
        .stdout;
    let image = images.lines().find(|image| image.contains("/pause:"));
    let labels = json!({"app": name});
    let daemon_set = json!({
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": name},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "hostNetwork": true,
                    "terminationGracePeriodSeconds": 0,
                    "tolerations": [{"operator": "Exists"}],
                    "containers": [{"name": "pause", "image": image.context("no pause image")?}],
                },
            },
        },
    });
    master.write("/opt/check/pods.json", &daemon_set.to_string())?;
    wait::until("an apiserver to take a DaemonSet", deadline, || {
        kubectl(master, "apply --filename=/opt/check/pods.json")
    })?;
    // Each apiserver has its own way to the kubelets.
    for ((node, _), master) in cluster.nodes.iter().zip(cluster.masters.iter().cycle()) {
        let running = format!(
            "get pods --selector=app={name} --output=name \
             --field-selector=spec.nodeName={node},status.phase=Running"
        );
        let what = format!("a new pod on {node}, and its log through {}", master.name());
        wait::until(&what, deadline, || {
            let pods = kubectl(master, &running)?;
            let pod = pods.lines().next().context("none runs")?;
            kubectl(master, &format!("logs {pod}"))
        })?;
    }
    wait::until("the new pods to be deleted", deadline, || {
        kubectl(
            master,
            &format!("delete daemonset {name} --ignore-not-found"),
        )?;
        let left = kubectl(
            master,
            &format!("get pods --selector=app={name} --output=name"),
        )?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })
}

/// A Secret, and the token of a service account that may read it.
#[derive(Clone, Debug)]
pub(super) struct OldSecret {
    token: String,
    is_encrypted: bool,
}

impl OldSecret {
    pub(super) fn create(cluster: &Declared<'_>, deadline: Duration) -> Result<Self> {
        let master = cluster.masters[0];
        admin(master)?.wait_ready(deadline)?;
        for line in [
            "create secret generic recorded --from-literal=a=b",
            "create serviceaccount recorded",
            "create role recorded --verb=get --resource=secrets",
            "create rolebinding recorded --role=recorded --serviceaccount=default:recorded",
        ] {
            kubectl(master, line)?;
        }
        let token = kubectl(master, "create token recorded --duration=24h")?;
        Ok(Self {
            token: token.trim().to_owned(),
            is_encrypted: is_stored_encrypted(cluster)?,
        })
    }

    pub(super) fn check(&self, cluster: &Declared<'_>, deadline: Duration) -> Result<()> {
        for master in &cluster.masters {
            let get = format!(
                "kubectl --kubeconfig=/dev/null --certificate-authority=/etc/kubernetes/pki/ca.crt \
                 --server=https://{}:6443 --token={} get secret recorded -o jsonpath={{.data.a}}",
                new_address(master).unwrap_or(master.address()),
                self.token
            );
            let what = format!("an old token to read an old Secret on {}", master.name());
            let value = wait::until(&what, deadline, || {
                master.check(&Vec::from_iter(get.split(' ')))
            })?;
            ensure!(value.stdout == "Yg==", "the Secret has changed");
        }
        let is_same = is_stored_encrypted(cluster)? == self.is_encrypted;
        ensure!(is_same, "the Secret's encryption in etcd has changed");
        Ok(())
    }
}

fn is_stored_encrypted(cluster: &Declared<'_>) -> Result<bool> {
    let get = [
        "get",
        "/registry/secrets/default/recorded",
        "--print-value-only",
    ];
    let stored = Member::of(cluster.members[0])?.etcdctl(&get)?;
    Ok(stored.starts_with("k8s:enc:"))
}
