//! `restore --only` of a deleted namespace, against `kubectl create` of the same objects.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use super::ratios::{Times, timed};

const LARGE: usize = 10_000;
const LIMIT: f64 = 0.5;

/// Half are ConfigMaps and half are Secrets, each with 1 kB.
fn objects(count: usize) -> Value {
    let object = |number: usize| {
        let kind = ["ConfigMap", "Secret"][number % 2];
        let metadata = json!({"name": format!("object-{number}"), "namespace": "shop"});
        let data = json!({"value": format!("{number:01000}")});
        json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": data})
    };
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    let items = Vec::from_iter([namespace].into_iter().chain((0..count).map(object)));
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

/// Measures both ways for each size, and prints the medians.
///
/// # Errors
/// A way fails, or the limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let hosts = Hosts::new(options, &NODES)?;
    bare_by_apply(&hosts)?;
    let kubectl = |arguments: &str| {
        let kubectl = "ssh m1 sudo kubectl --kubeconfig /etc/kubernetes/admin.conf";
        hosts.shell_output(&format!("{kubectl} {arguments}"))
    };
    for count in [100, LARGE] {
        hosts
            .bed
            .host("m1")
            .write("/root/shop.json", &objects(count).to_string())?;
        let [mut peer, mut own] = <[Times; 2]>::default();
        for _ in 0..options.rounds {
            peer.0.push(timed(|| kubectl("create -f /root/shop.json"))?);
            kubectl("delete namespace shop")?;
            own.0.push(timed(|| {
                hosts.etcdha("restore --only namespace/shop --yes")
            })?);
            let names = kubectl("-n shop get configmaps,secrets -o name")?;
            let found = names.matches("/object-").count();
            ensure!(found == count, "{found} of {count} objects have come back");
            kubectl("delete namespace shop")?;
        }
        let ratios = own.against(&peer);
        println!("{count} objects: kubectl {peer}, restore --only {own}, {ratios}");
        ensure!(
            count < LARGE || ratios.median() <= LIMIT,
            "missed: the target is {LIMIT}x"
        );
    }
    Ok(())
}
