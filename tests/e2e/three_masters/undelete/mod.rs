//! `restore --only` on Kubernetes.

mod every_kind;
mod stock;
mod workload;

use serde_json::Value;

use super::rotation::kubectl;
use crate::kubernetes::masters::Masters;
use crate::support::json;

const DEFINITION: &str = "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";

fn create(masters: &Masters, objects: &str) {
    masters.host("m1").write("/root/objects", objects).unwrap();
    kubectl(masters, "-n shop create -f /root/objects");
}

fn get(masters: &Masters, what: &str) -> Value {
    json(&kubectl(masters, &format!("-n shop get -o json {what}")))
}

fn define_widgets(masters: &Masters) {
    create(masters, DEFINITION);
    kubectl(
        masters,
        "wait --for=condition=Established crd/widgets.example.com",
    );
}

/// Creates the namespace, with a custom resource that has a status and owns a ConfigMap and a Secret.
fn create_shop(masters: &Masters) {
    define_widgets(masters);
    kubectl(masters, "create namespace shop");
    super::rotation::wait_for_account(masters, "shop");
    kubectl(
        masters,
        r#"-n shop patch serviceaccount default -p '{"imagePullSecrets": [{"name": "registry"}]}'"#,
    );
    create(
        masters,
        "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: w}\nspec: {size: 3}\n",
    );
    kubectl(
        masters,
        r#"-n shop patch widget w --subresource status --type merge -p '{"status": {"state": "built"}}'"#,
    );
    let uid = &get(masters, "widget/w")["metadata"]["uid"];
    let owner = format!(
        "{{apiVersion: example.com/v1, kind: Widget, name: w, uid: {uid}, controller: true}}"
    );
    let owned = ["ConfigMap", "Secret"].map(|kind| {
        format!(
            "apiVersion: v1\nkind: {kind}\nmetadata: {{name: owned, ownerReferences: [{owner}]}}\n"
        )
    });
    create(masters, &owned.join("---\n"));
}

fn assert_widget_is_whole(masters: &Masters) {
    let widget = get(masters, "widget/w");
    assert_eq!(widget["status"]["state"], "built");
    for owned in ["configmap/owned", "secret/owned"] {
        let owner = &get(masters, owned)["metadata"]["ownerReferences"][0];
        assert_eq!(owner["uid"], widget["metadata"]["uid"]);
    }
    let account = get(masters, "serviceaccount/default");
    assert_eq!(account["imagePullSecrets"][0]["name"], "registry");
}

fn etcdctl(masters: &Masters, arguments: &[&str]) -> String {
    let endpoint = format!("https://{}:2379", masters.host("m1").address());
    masters.etcdctl(&endpoint, arguments).stdout
}

/// Drops etcd's history, as an apiserver does after some minutes.
fn compact(masters: &Masters) {
    let header = json(&etcdctl(masters, &["get", "none", "-w", "json"]));
    let revision = header["header"]["revision"].to_string();
    etcdctl(masters, &["compact", "--physical", &revision]);
}
