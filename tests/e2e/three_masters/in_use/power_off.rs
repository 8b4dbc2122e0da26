//! Powers each master off in turn, and uses the cluster meanwhile.

use anyhow::{Context, Result, ensure};
use etcdha_testbed::kubernetes::Kubernetes;
use etcdha_testbed::wait;
use serde_json::json;

use super::build::{Cluster, NODES};
use crate::kubernetes::masters::{ETCD, READY};
use crate::three_masters::NAMES;

/// Returns the first thing that does not work without some master. The last one stays off.
pub(super) fn each_master(cluster: &Cluster) -> Result<()> {
    for name in NAMES {
        cluster.host(name).power_off().unwrap();
        serves(cluster, Some(name)).with_context(|| format!("without {name}"))?;
        if name != NAMES[2] {
            cluster.host(name).power_on().unwrap();
            wait_until_back(cluster, name);
        }
    }
    Ok(())
}

pub(super) fn wait_until_back(cluster: &Cluster, name: &'static str) {
    cluster.masters.kubectl(name).wait_ready(READY).unwrap();
    // Until its kubelet has reported, its pods of DNS seem to be ready without running.
    wait::until("the answer to be yes again", READY, || {
        let output = etcdha_testbed::capture(&mut cluster.masters.etcdha(&["status"]))?;
        ensure!(output.stdout.contains("die?  yes"), "{}", output.stdout);
        Ok(())
    })
    .unwrap();
}

/// Checks that DNS has a pod, that a new pod runs, that a new Service answers on every node, and
/// that each apiserver shows logs and reads an old Secret.
pub(super) fn serves(cluster: &Cluster, dead: Option<&'static str>) -> Result<()> {
    let is_alive = |name: &&str| Some(*name) != dead;
    let masters = Vec::from_iter(NAMES.into_iter().filter(is_alive));
    let dead_node = dead.map_or("none", |name| cluster.node_name(name));
    let kubectl = |on: &str, line: &str| wait::until(line, READY, || cluster.kubectl(on, line));
    let dns = "get pods --namespace=kube-system --selector=k8s-app=kube-dns \
               --output=jsonpath={.items[*].spec.nodeName}";
    let dns = kubectl(masters[0], dns)?;
    ensure!(
        dns.split(' ').any(|node| node != dead_node),
        "DNS runs only on {dns}"
    );

    let name = format!("without-{}", dead.unwrap_or("none"));
    let port = 20_000 + NAMES.iter().take_while(|name| is_alive(name)).count();
    let objects = server(&name, port, dead_node).to_string();
    cluster
        .host(masters[0])
        .write("/root/server.json", &objects)?;
    kubectl(masters[0], "apply --filename=/root/server.json")?;
    kubectl(
        masters[0],
        &format!("wait pod/{name} --for=condition=Ready --timeout=5s"),
    )?;
    let get = format!("get service {name} --output=jsonpath={{.spec.clusterIP}}");
    let url = format!("http://{}/version", kubectl(masters[0], &get)?);
    for node in NODES.into_iter().filter(is_alive) {
        wait::until(&format!("the Service to answer on {node}"), READY, || {
            cluster
                .host(node)
                .check(&["curl", "--fail", "--silent", "--max-time", "2", &url])
        })?;
    }
    for master in masters {
        let log = kubectl(master, &format!("logs {name}"))?;
        ensure!(log.contains("etcd"), "the log through {master} is {log}");
        let value = kubectl(master, "get secret old --output=jsonpath={.data.a}")?;
        ensure!(value == "Yg==", "{master} reads {value}");
    }
    Ok(())
}

/// A pod that answers HTTP, and its Service. Only the hosts' own network leads from one host to
/// another. A dead master's Node stays ready for a while, so the pod avoids it.
fn server(name: &str, port: usize, dead_node: &str) -> serde_json::Value {
    let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
    let url = format!("http://0.0.0.0:{port}");
    let elsewhere = json!({"key": "metadata.name", "operator": "NotIn", "values": [dead_node]});
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "hostNetwork": true,
            "restartPolicy": "Never",
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{"matchFields": [elsewhere]}],
            }}},
            "containers": [{
                "name": "server",
                "image": format!("registry.k8s.io/etcd:{tag}-0"),
                "command": [
                    "etcd",
                    "--data-dir=/data",
                    format!("--listen-client-urls={url}"),
                    format!("--advertise-client-urls={url}"),
                    format!("--listen-peer-urls=http://127.0.0.1:{}", port + 100),
                ],
            }],
        },
    });
    let service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": port}]},
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [pod, service]})
}
