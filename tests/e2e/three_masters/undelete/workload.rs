//! A namespace with a running workload comes back from each source, while a client writes elsewhere.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use etcdha_testbed::wait;
use serde_json::{Value, json};

use super::{assert_widget_is_whole, compact, create, create_shop, etcdctl, get, kubectl};
use crate::guide::Guide;
use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::three_masters::apply::read;
use crate::three_masters::bare::{bare, declare};
use crate::three_masters::writer::{Writer, pod_of_script};

const NODES: [&str; 2] = ["m1", "w1"];
const NODE_PORT: u16 = 30443;

fn objects(masters: &Masters) -> Value {
    let template = |app: &str, script: &str| json!({"metadata": {"labels": {"app": app}}, "spec": pod_of_script(masters.host("w1"), script)});
    let selector = |app: &str| json!({"matchLabels": {"app": app}});
    let mut web = template("web", "exec openssl s_server -nocert -www -accept 9443");
    web["spec"]["containers"][0]["readinessProbe"] =
        json!({"tcpSocket": {"port": 9443}, "periodSeconds": 1});
    // It is ready only if its volume has the file.
    let mut db = template("db", "exec sleep infinity");
    let container = &mut db["spec"]["containers"][0];
    let mounts = container["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({"name": "data", "mountPath": "/data"}));
    container["readinessProbe"] = json!({"exec": {"command": ["/usr/bin/grep", "precious", "/data/file"]}, "periodSeconds": 1});
    let mut once = template("once", "echo ran >>/out/runs");
    once["spec"]["restartPolicy"] = "Never".into();
    let (access, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Mi"}));
    let object = |version: &str, kind: &str, name: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
    json!({"apiVersion": "v1", "kind": "List", "items": [
        object("v1", "PersistentVolume", "disk", json!({"accessModes": access, "capacity": size,
            "persistentVolumeReclaimPolicy": "Retain", "hostPath": {"path": "/srv/disk"}})),
        object("apps/v1", "Deployment", "web", json!({"selector": selector("web"), "template": web,
            "strategy": {"type": "Recreate"}})),
        object("apps/v1", "StatefulSet", "db", json!({"selector": selector("db"), "template": db,
            "volumeClaimTemplates": [{"metadata": {"name": "data"},
                "spec": {"accessModes": access, "resources": {"requests": size}}}]})),
        object("v1", "Service", "web", json!({"type": "NodePort", "selector": {"app": "web"},
            "ports": [{"port": 443, "targetPort": 9443, "nodePort": NODE_PORT}]})),
        object("batch/v1", "Job", "once", json!({"template": once})),
        object("batch/v1", "CronJob", "yearly", json!({"schedule": "0 0 29 2 *",
            "jobTemplate": {"spec": {"template": once}}})),
    ]})
}

fn running_shop(masters: &Masters) {
    shell(
        masters.host("w1"),
        "mkdir /srv/disk; echo precious >/srv/disk/file",
    );
    create_shop(masters);
    kubectl(
        masters,
        "-n shop create secret generic db --from-literal=password=swordfish",
    );
    create(masters, &objects(masters).to_string());
    kubectl(
        masters,
        "-n shop rollout status deployment/web --timeout=120s",
    );
    kubectl(masters, "-n shop set env deployment/web RELEASE=2");
    kubectl(
        masters,
        "-n shop rollout status deployment/web --timeout=120s",
    );
    kubectl(
        masters,
        "-n shop rollout status statefulset/db --timeout=120s",
    );
    kubectl(
        masters,
        "-n shop wait --for=condition=Complete job/once --timeout=120s",
    );
    let stored = etcdctl(masters, &["get", "/registry/secrets/shop/db"]);
    assert_has(&stored, "k8s:enc:");
}

/// What must be the same afterwards.
fn state(masters: &Masters) -> [Value; 5] {
    let history = kubectl(masters, "-n shop rollout history deployment/web");
    [
        history.into(),
        get(masters, "service/web")["spec"].take(),
        get(masters, "secret/db")["data"].take(),
        get(masters, "cronjob/yearly")["spec"].take(),
        get(masters, "job/once")["status"].take(),
    ]
}

fn assert_comes_back(masters: &Masters, command: &str, before: &[Value; 5]) -> String {
    let said = etcdha(masters, 0, command);
    println!("{said}");
    // Exit code 0 has promised the first three.
    assert_eq!(get(masters, "statefulset/db")["status"]["readyReplicas"], 1);
    assert_eq!(get(masters, "deployment/web")["status"]["readyReplicas"], 1);
    assert_eq!(get(masters, "pvc/data-db-0")["spec"]["volumeName"], "disk");
    let service = (masters.host("w1").address(), NODE_PORT);
    wait::until("the Service", READY, || Ok(TcpStream::connect(service)?)).unwrap();
    assert_eq!(&state(masters), before);
    assert_widget_is_whole(masters);
    assert_eq!(read(masters.host("w1"), "/out/runs"), "ran\n");
    assert_eq!(kubectl(masters, "-n shop get pods -l app=once -o name"), "");
    assert!(!said.contains("swordfish"));
    said
}

#[test]
fn a_namespace_comes_back_from_a_continuous_backup_the_history_and_a_snapshot() {
    let masters = &bare(&NODES);
    let key = json(&etcdha(masters, 0, "snapshot keygen backup.key -o json"));
    let settings = format!(
        "apiserver: {{encryptSecrets: true}}\n\
         backup: {{location: /var/backups/etcd, continuous: true, recipients: [{}]}}\n",
        key["recipient"]
    );
    declare(masters, &NODES, &settings);
    etcdha(masters, 0, "apply --yes");
    let writer = Writer::start(masters);
    running_shop(masters);
    let before = &state(masters);
    let command = &Guide::read("emergency/deleted.md").confirmed("restore --only namespace/");

    kubectl(masters, "delete namespace shop");
    let is_saved =
        || masters.run_quietly(&["snapshot", "verify", "--before-delete", "namespace/shop"]);
    wait::until("the follower", READY, is_saved).unwrap();
    compact(masters);
    assert_has(
        &assert_comes_back(masters, command, before),
        "The moment is",
    );

    kubectl(masters, "delete namespace shop --wait=false");
    assert_has(
        &assert_comes_back(masters, command, before),
        "of etcd's history",
    );
    assert_has(&etcdha(masters, 0, command), "Nothing to do");

    let file = masters.file("etcd.db");
    etcdctl(masters, &["snapshot", "save", file.to_str().unwrap()]);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    kubectl(masters, "delete namespace shop");
    // The volume is lost as an object, but not its data.
    kubectl(masters, "delete persistentvolume disk");
    assert_comes_back(masters, &format!("{command} etcd.db"), before);
    let writes = writer.stop();
    assert!(writes.failed.is_empty(), "{writes:?}");

    etcdha(
        masters,
        0,
        "certs rotate encryption --yes --allow-quorum-risk",
    );
    kubectl(masters, "-n shop delete secret db");
    etcdha(masters, 0, "restore etcd.db --only secret/db -n shop --yes");
    assert_eq!(&state(masters), before);
}
