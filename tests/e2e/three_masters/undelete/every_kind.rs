//! One object of every namespaced kind comes back as it was.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcdha_testbed::kubernetes::Installer;
use etcdha_testbed::wait;
use serde_json::{Value, json};

use super::{
    assert_widget_is_whole, compact, create, create_shop, define_widgets, etcdctl, get, kubectl,
};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::takeover::fixture::{assert_has, etcdha};
use crate::three_masters::bare::{bare, declare};
use crate::three_masters::upgrade::{declare_new, old_cluster};

const UNDELETE: &str = "restore --only namespace/shop --yes";

const SINCE_1_34: &str = "apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: x}
spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: x}
spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}
";

type Objects = BTreeMap<String, Value>;

/// Events expire, and don't come back.
fn resources(masters: &Masters) -> Vec<String> {
    let listed = kubectl(masters, "api-resources --namespaced --verbs=list -o name");
    let listed = listed.lines().filter(|name| !name.starts_with("events"));
    listed.map(str::to_owned).collect()
}

fn fill_shop(masters: &Masters) {
    create_shop(masters);
    create(masters, include_str!("every_kind.yaml"));
    let resources = resources(masters);
    if resources.iter().any(|it| it.starts_with("resourceclaims.")) {
        create(masters, SINCE_1_34);
    }
    kubectl(
        masters,
        "-n shop create configmap applied --from-literal=a=b --dry-run=client -o json | \
         kubectl --kubeconfig /etc/kubernetes/admin.conf apply --server-side --field-manager=gitops -f -",
    );
    kubectl(
        masters,
        "-n shop wait --for=condition=Failed job/failed --timeout=60s",
    );
    kubectl(
        masters,
        "-n shop wait --for=jsonpath={.status.phase}=Bound pvc/x --timeout=60s",
    );
    let objects = objects(masters);
    let kinds = BTreeSet::from_iter(objects.keys().map(|name| name.split('/').next()));
    assert_eq!(kinds.len(), resources.len(), "{kinds:?} {resources:?}");
}

/// Returns the objects without what depends on their UID or their age, and without generated names.
fn objects(masters: &Masters) -> Objects {
    let mut list = get(masters, &resources(masters).join(","));
    let mut objects = Objects::new();
    for mut object in list["items"].as_array_mut().unwrap().drain(..) {
        if object["metadata"]["generateName"].is_string() {
            continue;
        }
        let name = object["metadata"]["name"].as_str().unwrap();
        let name = format!("{}/{name}", object["kind"].as_str().unwrap());
        // A controller numbers its revisions itself, and may add one after an upgrade.
        if name.starts_with("ControllerRevision/x-") {
            continue;
        }
        let mut own = vec!["/status", "/metadata/uid", "/metadata/resourceVersion"];
        own.extend(["/metadata/creationTimestamp", "/metadata/generation"]);
        own.push("/metadata/ownerReferences/0/uid");
        own.extend(match name.as_str() {
            "Job/x" | "Job/failed" => &[
                "/metadata/labels",
                "/spec/selector",
                "/spec/template/metadata/labels",
            ][..],
            "Secret/token" => &[
                "/data/token",
                "/metadata/annotations/kubernetes.io~1service-account.uid",
            ],
            "PersistentVolumeClaim/x" | "Endpoints/x" => &["/metadata/annotations"],
            _ => &[],
        });
        for field in own {
            object.pointer_mut(field).map(Value::take);
        }
        let fields = object.as_object_mut().unwrap();
        fields.retain(|_, value| !value.is_null());
        objects.insert(name, object);
    }
    objects
}

fn assert_is_back(masters: &Masters, before: &Objects) {
    wait::until("the same objects", Duration::from_secs(30), || {
        let after = objects(masters);
        for name in before.keys().chain(after.keys()) {
            let [before, after] = [before, &after].map(|it| json!(it.get(name)));
            anyhow::ensure!(before == after, "{name}:\n{before}\n{after}");
        }
        Ok(())
    })
    .unwrap();
    assert_widget_is_whole(masters);
    let applied = get(masters, "configmap/applied --show-managed-fields");
    assert_eq!(applied["metadata"]["managedFields"][0]["manager"], "gitops");
    let condition = |job: Value| {
        job["status"]["conditions"]
            .as_array()
            .unwrap()
            .last()
            .cloned()
    };
    assert_eq!(
        condition(get(masters, "job/failed")).unwrap()["type"],
        "Failed"
    );
    assert_eq!(get(masters, "pvc/x")["status"]["phase"], "Bound");
}

/// These are the providers that etcdha does not set up itself.
fn encrypt_with_aes(masters: &Masters) {
    let rule = |resource: &str, provider: &str| {
        let keys = json!({"keys": [{"name": "key1", "secret": "A".repeat(32)}]});
        json!({"resources": [resource], "providers": [{provider: keys}]})
    };
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [rule("secrets", "aescbc"), rule("serviceaccounts", "aesgcm")]});
    let path = "/etc/kubernetes/pki/encryption.yaml";
    masters
        .operator()
        .write("encryption.yaml", &config.to_string())
        .unwrap();
    let settings = format!(
        "apiserver:\n  extraArgs: [{{name: encryption-provider-config, value: {path}}}]\n  \
         files: [{{path: {path}, from: encryption.yaml}}]\n"
    );
    declare(masters, &["m1"], &settings);
}

#[test]
fn all_come_back_despite_kills_and_the_plan_names_what_can_not() {
    let masters = &bare(&["m1"]);
    encrypt_with_aes(masters);
    etcdha(masters, 0, "apply --yes");
    fill_shop(masters);
    for (key, provider) in [
        ("secrets/shop/x", "aescbc"),
        ("serviceaccounts/shop/x", "aesgcm"),
    ] {
        assert_has(
            &etcdctl(masters, &["get", &format!("/registry/{key}")]),
            provider,
        );
    }
    let before = &objects(masters);
    kubectl(masters, "delete namespace shop");
    println!(
        "{}",
        masters
            .run_expecting(0, &words("restore --only ns/shop --dry-run"))
            .stdout
    );
    compact(masters);
    for (has_started, step) in [
        (false, "create Namespace"),
        (false, "create PersistentVolumeClaim"),
        (false, "create Deployment"),
        (true, "create Job"),
        (false, "create Widget"),
        (false, "complete Deployment"),
    ] {
        let mut run = masters.start(&words(&format!("{UNDELETE} --output=wide")));
        run.wait_for(has_started, &[step]);
        run.kill();
    }
    etcdha(masters, 0, "resume --yes");
    assert_is_back(masters, before);
    assert_has(&etcdha(masters, 3, "undo --yes"), "it stays");
    assert_is_back(masters, before);

    single_objects(masters, before);
    assert_is_back(masters, before);
    what_has_changed_meanwhile(masters);
}

fn single_objects(masters: &Masters, before: &Objects) {
    for name in [
        "deploy/x",
        "svc/x",
        "ingress/x",
        "rc/x",
        "pvc/x",
        "widgets.example.com/w",
    ] {
        kubectl(
            masters,
            &format!("-n shop delete --cascade=foreground {name}"),
        );
        etcdha(masters, 0, &format!("restore --only {name} -n shop --yes"));
    }
    assert_is_back(masters, before);

    etcdha(masters, 0, "snapshot save before.db");
    kubectl(
        masters,
        r#"-n shop patch secret x -p '{"stringData": {"password": "marlin"}}'"#,
    );
    kubectl(
        masters,
        r#"-n shop patch configmap x -p '{"data": {"a": "wrong"}}'"#,
    );
    kubectl(
        masters,
        r#"-n shop patch widget w --type merge -p '{"spec": {"size": 4}}'"#,
    );
    let command = "restore before.db --only namespace/shop --yes";
    assert_has(&etcdha(masters, 0, command), "Nothing to do");
    let said = etcdha(masters, 0, &format!("{command} --replace"));
    assert_has(&said, r#"ConfigMap shop/x: data.a: "wrong" -> "b""#);
    assert_has(&said, "Secret shop/x: data.password changes");
    assert_eq!(said.matches("~ ").count(), 3, "{said}");
    assert!(!said.contains("bWFybGlu") && !said.contains("c3dvcmRmaXNo"));

    assert_has(
        &etcdha(masters, 3, "restore --only secret/never -n shop"),
        "deletion-not-found",
    );
    assert_has(
        &etcdha(masters, 2, "restore --only gadget/x"),
        "no resource gadget",
    );
}

fn what_has_changed_meanwhile(masters: &Masters) {
    let address = get(masters, "service/x")["spec"]["clusterIP"].take();
    kubectl(
        masters,
        r#"patch pv x -p '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}'"#,
    );
    kubectl(masters, "delete namespace shop");
    kubectl(masters, "delete crd/widgets.example.com pv/x");
    kubectl(
        masters,
        &format!("create service clusterip thief --tcp=80 --clusterip={address}"),
    );
    kubectl(
        masters,
        "create service nodeport other --tcp=80 --node-port=30081",
    );
    let said = etcdha(masters, 5, UNDELETE);
    for part in [
        "no definition of Widget",
        "its contents are lost: PersistentVolumeClaim shop/x",
        "node port 30081 of Service shop/x",
        "without their owner, Widget shop/w",
    ] {
        assert_has(&said, part);
    }
    let service = get(masters, "service/x")["spec"].take();
    assert_ne!(service["clusterIP"], address);
    assert_eq!(service["ports"][0]["nodePort"], 30080);
    define_widgets(masters);
    let said = etcdha(masters, 5, &format!("{UNDELETE} --wait 2s"));
    assert_has(&said, "PersistentVolumeClaim shop/x: it is not bound");
    assert_eq!(get(masters, "widget/w")["status"]["state"], "built");
}

#[test]
fn all_come_back_from_a_backup_of_the_previous_release() {
    let masters = &old_cluster(&["m1"], Installer::Apt);
    fill_shop(masters);
    etcdha(masters, 0, "snapshot save old.db");
    declare_new(masters);
    etcdha(masters, 0, "apply --yes --allow-quorum-risk");
    let before = &objects(masters);
    kubectl(masters, "delete namespace shop");
    etcdha(masters, 0, &format!("{UNDELETE} old.db"));
    assert_is_back(masters, before);
}
