//! `restore` after all masters are lost, while a worker keeps its pod.

use std::fs;
use std::process::Command;
use std::time::Duration;

use etcdha_testbed::{run, wait};
use serde_json::Value;

use super::apply::{
    ENCRYPTION, Fault, container_of, interrupt_every_step, read, reinstall, run_pod,
    with_encryption,
};
use super::bare::{bare, declare, edit, with_kubeadm};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;

pub(super) const APISERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const WIPE_ETCD: &str = "systemctl disable --now etcd && rm -r /etc/etcd /etc/kubernetes/pki \
                         /var/lib/etcd /var/lib/etcdha /etc/systemd/system/etcd.service";

/// What must outlive the masters.
pub(super) struct Before {
    container: String,
}

/// Returns the section's command number `index`, for the backups of these tests.
fn documented(index: usize) -> String {
    let section = Guide::read("emergency/restore.md").section("All hosts are lost");
    let line = section.commands("restore").remove(index);
    line.replace("s3://etcd-backups/prod/", "backups/")
}

/// Returns the page's command for three other hosts, which here are m2, m3 and m4.
fn onto_other_hosts(masters: &Masters) -> String {
    let mut line = documented(1);
    for (number, name) in (4..).zip(["m2", "m3", "m4"]) {
        let address = masters.host(name).address();
        line = line.replace(
            &format!("m{number}=10.0.0.1{number}"),
            &format!("{name}={address}"),
        );
    }
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn restore(masters: &Masters, command: &str) -> Value {
    let arguments = [words(command), vec!["--yes", "-o", "json"]].concat();
    let result = json(&masters.run_expecting(0, &arguments).stdout);
    assert_eq!(result["silentNodes"], serde_json::json!([]), "{result}");
    result
}

pub(super) fn refused(masters: &Masters, code: i32, command: &str, text: &str) {
    let arguments = [words(command), vec!["--yes"]].concat();
    let output = masters.run_expecting(code, &arguments).stderr;
    assert!(output.contains(text), "{output}");
}

/// Gives the cluster a pod, a Secret and a token that may read it, and saves a backup.
fn back_up(masters: &Masters) -> Before {
    let secret = words("create secret generic old --from-literal=a=b");
    masters.kubectl("m1").run(&secret).unwrap();
    masters.record_writes();
    let before = Before {
        container: run_pod(masters, "m1", "before"),
    };
    let key = masters.run_expecting(0, &words("snapshot keygen backup.key -o json"));
    let key = json(&key.stdout);
    let save = format!(
        "snapshot save backups/ -o json --recipient {}",
        key["recipient"]
    );
    let saved = json(
        &masters
            .run_expecting(0, &words(&save.replace('"', "")))
            .stdout,
    );
    assert_eq!(
        saved["record"]["files"]["missing"],
        serde_json::json!([]),
        "{saved}"
    );
    let archive = format!("{}.files.tar", saved["path"].as_str().unwrap());
    let name = archive.rsplit('/').next().unwrap();
    let archive = fs::read(masters.file("backups").join(name)).unwrap();
    assert!(!String::from_utf8_lossy(&archive).contains("PRIVATE KEY"));
    before
}

/// A stock master without an endpoint, with a flag that kubeadm does not know of, and a worker.
pub(super) fn stock(names: &[&str]) -> (Masters, Before) {
    let masters = with_encryption(names);
    let m1 = masters.host("m1");
    masters.join().worker(masters.host("w1")).unwrap();
    masters.run_expecting(0, &["discover", &format!("admin@{}", m1.address())]);
    let flag = "    - kube-apiserver\n    - --max-requests-inflight=444\n";
    let manifest = read(m1, APISERVER).replacen("    - kube-apiserver\n", flag, 1);
    m1.write(APISERVER, &manifest).unwrap();
    wait::until("the edited apiserver", READY, || {
        m1.check(&["pgrep", "-f", "max-requests-inflight=444"])?;
        masters.kubectl("m1").is_ready()
    })
    .unwrap();
    let before = back_up(&masters);
    (masters, before)
}

/// Checks that the cluster has exactly these Nodes, and that it is the old one.
pub(super) fn is_back(masters: &Masters, before: &Before, nodes: &[&str]) {
    let through = nodes[0];
    let list = ["get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"];
    let listed = masters.kubectl(through).run(&list).unwrap().stdout;
    assert_eq!(listed, nodes.join(" "));
    // The restored status would name the old container even if it had been stopped.
    let id = before
        .container
        .trim_matches('"')
        .rsplit('/')
        .next()
        .unwrap();
    let tasks = masters
        .host("w1")
        .check(&["ctr", "-n=k8s.io", "tasks", "ls"]);
    let tasks = tasks.unwrap().stdout;
    assert!(
        tasks
            .lines()
            .any(|it| it.starts_with(id) && it.contains("RUNNING")),
        "{tasks}"
    );
    assert_eq!(
        container_of(masters, through, "before").unwrap(),
        before.container
    );
    masters.assert_works();
    run_pod(masters, through, "after");
    masters.run_expecting(0, &["status"]);
}

/// The first `apply` of a cluster records which flags `discover` has declared. It changes no host.
fn only_the_record_of_settings_is_due(masters: &Masters) {
    let plan = masters.run_expecting(0, &["apply", "--dry-run"]).stdout;
    let table = plan.lines().skip_while(|line| !line.starts_with("PHASE"));
    let phases = Vec::from_iter(table.skip(1).take_while(|line| !line.is_empty()));
    let one_step_on_no_host = "apply the control plane's settings  1      -";
    assert_eq!(phases, [one_step_on_no_host], "{plan}");
}

#[test]
fn a_single_master_comes_back_on_its_host_and_then_as_three_others() {
    let (masters, before) = &stock(&["m1", "m2", "m3", "m4", "w1"]);
    let m1 = masters.host("m1");
    m1.power_off().unwrap();
    reinstall(m1);
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();
    masters.run_expecting(0, &words("snapshot keygen other.key"));
    let wrong_key = documented(0).replace("backup.key", "other.key");
    refused(masters, 1, &wrong_key, "encrypted to others");
    masters.run_expecting(0, &words(&format!("{} --dry-run", documented(0))));
    assert!(!m1.path("/etc/kubernetes/pki").exists() && !masters.file("etcdha.yaml").exists());

    let first = restore(masters, &documented(0));
    is_back(masters, before, &["m1", "w1"]);
    assert_eq!(restore(masters, &documented(0))["result"], "unchanged");

    let elsewhere = onto_other_hosts(masters);
    refused(masters, 3, &elsewhere, "[old-master-serves]");
    let lease = ["lease", "-n", "kube-node-lease", "w1"];
    let lease = masters.kubectl("m1").get_json(&lease).unwrap();
    let handed_out = lease["metadata"]["resourceVersion"].as_str().unwrap();
    let handed_out: i64 = handed_out.parse().unwrap();
    assert!(handed_out > first["firstRevision"].as_i64().unwrap());
    m1.power_off().unwrap();
    let second = restore(masters, &elsewhere);
    assert!(second["firstRevision"].as_i64().unwrap() > handed_out + 50_000);
    is_back(masters, before, &["m2", "m3", "m4", "w1"]);
    for name in ["m2", "m3", "m4"] {
        let host = masters.host(name);
        assert!(
            read(host, APISERVER).contains("--max-requests-inflight=444"),
            "{name}"
        );
        assert!(host.path(ENCRYPTION).exists(), "{name}");
    }
    only_the_record_of_settings_is_due(masters);
    masters.run_expecting(0, &["apply", "--yes"]);
    let applied = json(&masters.run_expecting(0, &["apply", "-o", "json"]).stdout);
    assert_eq!(applied["result"], "unchanged", "{applied}");
    assert_eq!(
        applied["controlPlane"]["toleratesMasterFailure"], true,
        "{applied}"
    );

    m1.power_on().unwrap();
    wait::until("the old master to serve", READY, || {
        masters.kubectl("m1").is_ready()
    })
    .unwrap();
    let status = masters.run_expecting(5, &["status"]).stdout;
    assert!(status.contains("m1 has left the cluster"), "{status}");
    run_pod(masters, "m2", "beside-the-old-master");
    refused(masters, 3, "apply", "[two-clusters]");
    m1.check(&["kubeadm", "reset", "--force"]).unwrap();
    masters.run_expecting(0, &["apply", "--yes"]);
    is_back(masters, before, &["m2", "m3", "m4", "w1"]);
}

#[test]
fn after_kubeadm_reset_the_continuous_backup_brings_back_the_last_writes() {
    let (masters, before) = &stock(&["m1", "w1"]);
    let m1 = masters.host("m1");
    let key = fs::read_to_string(masters.file("backup.key")).unwrap();
    let recipient = key.lines().find_map(|it| it.strip_prefix("# public key: "));
    let declared = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let backup = format!(
        "backup: {{location: /srv/backups, continuous: true, recipients: [{}]}}\n",
        recipient.unwrap()
    );
    fs::write(masters.file("etcdha.yaml"), declared + &backup).unwrap();
    masters.run_expecting(0, &["apply", "--yes"]);
    let recent = words("create configmap recent");
    masters.kubectl("m1").run(&recent).unwrap();
    // Unless the restore ends this Lease, no scheduler works for the rest of the test.
    let lease = ["lease", "-n", "kube-system", "kube-scheduler"];
    let held = r#"--patch={"spec": {"holderIdentity": "lost", "leaseDurationSeconds": 36000}}"#;
    let hold = [&["patch"], &lease[..], &[held]].concat();
    wait::until("the scheduler's Lease", READY, || {
        masters.kubectl("m1").run(&hold)
    })
    .unwrap();
    masters.run_expecting(0, &words("snapshot save plain/ --unencrypted"));
    // A segment is closed after ten seconds.
    std::thread::sleep(Duration::from_secs(13));

    m1.check(&["kubeadm", "reset", "--force"]).unwrap();
    let mut copy = Command::new("cp");
    copy.args(["-r", "--no-preserve=mode"])
        .arg(m1.path("/srv/backups"));
    run(copy.arg(masters.file("copied"))).unwrap();
    let command = documented(0).replace("backups/", "copied/");
    m1.write("/var/lib/etcd/left", "").unwrap();
    refused(masters, 3, &command, "/var/lib/etcd on m1 is not empty");
    m1.check(&["rm", "/var/lib/etcd/left"]).unwrap();
    refused(masters, 3, "restore plain/", "[etcd-manifest-missing]");
    with_kubeadm(m1, "echo v1.29.0; exit", || {
        refused(masters, 3, &command, "[release-differs]");
    });
    assert!(!m1.path("/etc/kubernetes/pki/ca.key").exists());

    // This kubeadm ends between a key and its certificate, and in the middle of a kubeconfig.
    let interrupted = "if [ \"$2\" = --skip-token-print ]; then cd /etc/kubernetes; \
                       cp pki/sa.key pki/apiserver.key; : >admin.conf; exit 1; fi";
    with_kubeadm(m1, interrupted, || {
        refused(masters, 4, &command, "kubeadm on m1 exited with 1");
    });

    assert!(restore(masters, &command)["moment"]["revision"].is_i64());
    masters.kubectl("m1").get_json(&recent[1..]).unwrap();
    let lease = masters.kubectl("m1").get_json(&lease).unwrap();
    assert_ne!(lease["spec"]["holderIdentity"], "lost");
    m1.check(&words("systemctl is-active etcdha-follow"))
        .unwrap();
    is_back(masters, before, &["m1", "w1"]);

    edit(masters, "etcdha.yaml", &backup, "");
    masters.run_expecting(0, &["apply", "--yes"]);
    assert!(
        !m1.path("/etc/systemd/system/etcdha-follow.service")
            .exists()
    );
    assert!(
        !m1.path("/etc/systemd/system/etcdha-snapshot.timer")
            .exists()
    );
}

#[test]
fn killed_in_every_step_the_same_command_finishes() {
    // Further masters would only add steps of `apply`, which has such a test of its own.
    let (masters, before) = &stock(&["m1", "m2", "w1"]);
    masters.host("m1").power_off().unwrap();
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();
    let command = format!(
        "{} --member m2={}",
        documented(0),
        masters.host("m2").address()
    );
    interrupt_every_step(masters, &command, Fault::Killed);
    is_back(masters, before, &["m2", "w1"]);
}

#[test]
fn with_an_external_etcd_the_masters_and_the_members_come_back() {
    let masters = &bare(&["e1", "e2", "e3", "m1", "w1"]);
    let members = ["e1", "e2", "e3"];
    for name in members {
        masters.install_etcd(name);
        let add_user = ["useradd", "--system", "etcd"];
        masters.host(name).check(&add_user).unwrap();
    }
    masters.run_expecting(0, &["apply", "--yes"]);
    let before = &back_up(masters);
    let lose_master = || {
        masters.host("m1").power_off().unwrap();
        reinstall(masters.host("m1"));
    };
    let lose_members = || {
        for name in members {
            masters.host(name).check(&["sh", "-c", WIPE_ETCD]).unwrap();
        }
    };
    let later = ["configmap", "later"];
    masters
        .kubectl("m1")
        .run(&words("create configmap later"))
        .unwrap();

    // One command repairs a master and a member that have lost only files, and with them etcd's CA.
    let files =
        "systemctl stop etcd; rm -r /etc/etcd /etc/kubernetes/pki /etc/systemd/system/etcd.service";
    masters.host("e1").check(&["sh", "-ec", files]).unwrap();
    masters
        .host("m1")
        .check(&words("rm -r /etc/kubernetes/pki"))
        .unwrap();
    masters.run_expecting(0, &words(&format!("{} --files-only --yes", documented(0))));
    masters.run_expecting(0, &["status"]);

    lose_master();
    assert_eq!(restore(masters, &documented(0))["snapshot"], Value::Null);
    masters.kubectl("m1").get_json(&later).unwrap();

    lose_master();
    lose_members();
    restore(masters, &documented(0));
    assert!(masters.kubectl("m1").get_json(&later).is_err());
    is_back(masters, before, &["m1", "w1"]);

    // The apiserver lives, and has cached what the backup lacks.
    let lost = ["configmap", "lost"];
    masters
        .kubectl("m1")
        .run(&words("create configmap lost"))
        .unwrap();
    lose_members();
    restore(masters, &documented(0));
    assert!(masters.kubectl("m1").get_json(&lost).is_err());
    masters.run_expecting(0, &["status"]);

    // An etcd that has begun again would show the kubelets an empty cluster.
    let start_empty =
        "systemctl stop etcd && rm -r /var/lib/etcd/* && sed -i s/existing/new/ /etc/etcd/*.env";
    lose_master();
    for name in members {
        masters
            .host(name)
            .check(&["sh", "-c", start_empty])
            .unwrap();
    }
    for name in members {
        masters
            .host(name)
            .check(&words("systemctl start --no-block etcd"))
            .unwrap();
    }
    wait::until("the empty etcd", READY, || {
        masters.run_quietly(&["member", "list"])
    })
    .unwrap();
    refused(
        masters,
        3,
        &documented(0),
        "does not have the cluster's data",
    );

    // Without the masters in the file, it is an etcd without Kubernetes.
    masters.host("m1").power_off().unwrap();
    lose_members();
    edit(masters, "etcdha.yaml", "- {name: m1", "# - {name: m1");
    edit(masters, "etcdha.yaml", "- {name: w1", "# - {name: w1");
    let result = restore(masters, &documented(0));
    let saved = json(
        &masters
            .run_expecting(0, &words("snapshot save again/ -o json"))
            .stdout,
    );
    assert_eq!(
        saved["record"]["revision"], result["firstRevision"],
        "{saved}"
    );
    assert_eq!(
        saved["record"]["equalTo"].as_array().unwrap().len(),
        1,
        "{saved}"
    );
}

#[test]
fn a_lost_etcd_moves_to_another_host_with_and_without_its_master() {
    let masters = &bare(&["e1", "e2", "e3", "e4", "m1", "w1"]);
    declare(masters, &["e1", "m1", "w1"], "");
    for name in ["e1", "e2", "e3", "e4"] {
        masters.install_etcd(name);
        let add_user = ["useradd", "--system", "etcd"];
        masters.host(name).check(&add_user).unwrap();
    }
    masters.run_expecting(0, &["apply", "--yes"]);
    let before = &back_up(masters);
    let [old, new] = ["e1", "e2"].map(|name| masters.host(name).address());
    let command = format!("{} --member e2={new}", documented(0));
    refused(masters, 3, &command, "[old-master-serves]");

    let restore_onto_e2 = || {
        restore(masters, &command);
        let manifest = read(masters.host("m1"), APISERVER);
        let flag = format!("--etcd-servers=https://{new}:2379\n");
        assert!(manifest.contains(&flag), "{manifest}");
        let kubeadm = ["configmap", "-n", "kube-system", "kubeadm-config"];
        let kubeadm = masters.kubectl("m1").get_json(&kubeadm).unwrap()["data"].to_string();
        let names = |address| kubeadm.contains(&format!("https://{address}:2379"));
        assert!(names(new) && !names(old), "{kubeadm}");
    };
    masters.host("e1").power_off().unwrap();
    let plan = masters.run_expecting(0, &words(&format!("{command} --dry-run")));
    assert!(plan.stdout.contains("kubeadm-config"), "{}", plan.stdout);
    interrupt_every_step(masters, &command, Fault::Killed);
    restore_onto_e2();
    masters.run_expecting(0, &["status"]);

    // The backup's master also knows only e1.
    masters.host("m1").power_off().unwrap();
    reinstall(masters.host("m1"));
    masters.host("e2").check(&["sh", "-c", WIPE_ETCD]).unwrap();
    restore_onto_e2();
    is_back(masters, before, &["m1", "w1"]);

    // A single master at its old address needs no endpoint.
    let file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    assert!(!file.contains("controlPlaneEndpoint"), "{file}");

    // The single member grows to three.
    let entries = file.split_once("members:\n").unwrap().1;
    let indent = entries.split_once('-').unwrap().0;
    for name in ["e4", "e3"] {
        let address = masters.host(name).address();
        let entry = format!("{indent}- {{name: {name}, address: {address}, ssh: {name}}}");
        edit(
            masters,
            "etcdha.yaml",
            "members:",
            &format!("members:\n{entry}"),
        );
    }
    masters.run_expecting(0, &["apply", "--yes"]);
    masters.host("e2").power_off().unwrap();
    wait::until("a write without the first member", READY, || {
        let write = words("annotate --overwrite secret old grown=yes");
        masters.kubectl("m1").run(&write)
    })
    .unwrap();
}
