//! What etcdha installs on the nodes of a stock cluster runs there: the front end as a unit and as
//! a pod, and the snapshot pod.

use std::fs;
use std::process::Command;

use etcdha_testbed::{BedConfig, Host, run, wait};

use super::masters::{Masters, READY};
use crate::guide::{Guide, words};
use crate::support::{PROGRAM, binary, json};

const VIP: &str = "169.254.247.1";
const NAME: &str = "api.prod.test";
const UNIT: &str = "/etc/systemd/system/etcdha-frontend.service";
const POD: &str = "/etc/kubernetes/manifests/etcdha-frontend.yaml";
const ON_HOST: &str = "/usr/local/bin/etcdha";

/// A master and a worker that have neither etcdha nor its image.
fn cluster() -> Masters {
    let mut masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&["m1", "w1"]));
    masters.init(&format!("apiServer: {{certSANs: [{VIP}, {NAME}]}}"));
    masters.join().worker(masters.host("w1")).unwrap();
    masters.declare("stacked", &[("m1", ""), ("w1", "roles: [worker]")]);
    let text = fs::read_to_string(masters.file("etcdha.yaml")).unwrap()
        + &format!("frontend: {{vip: {VIP}, plane: nft}}\n")
        + &format!("apiserver: {{controlPlaneEndpoint: '{NAME}:6443'}}\n");
    masters.operator().write("etcdha.yaml", &text).unwrap();
    masters
}

/// Returns everything that etcdha has printed.
fn etcdha(masters: &Masters, code: i32, line: &str) -> String {
    let yes = (!line.contains("--dry-run")).then_some("--yes");
    let args: Vec<_> = line.split_whitespace().chain(yes).collect();
    let output = masters.run_expecting(code, &args);
    output.stdout + &output.stderr
}

/// Waits until only this form runs, and the apiserver answers at the endpoint's name.
fn balances_by(worker: &Host, form: &str) {
    let forms = [UNIT, POD].map(|path| worker.path(path).exists());
    assert_eq!(forms, [form == UNIT, form == POD]);
    let server = format!("--server=https://{NAME}:6443");
    let kubeconfig = "--kubeconfig=/etc/kubernetes/kubelet.conf";
    wait::until("the front end to balance", READY, || {
        let unit = worker.check(&["systemctl", "is-active", "etcdha-frontend"]);
        let runs = [unit.is_ok(), worker.pod("etcdha-frontend")?.is_some()];
        anyhow::ensure!(runs == forms, "unit and pod run: {runs:?}");
        let ask = ["get", "--raw=/livez", "--request-timeout=5s"];
        worker.check(&[&["kubectl", kubeconfig, &server], &ask[..]].concat())
    })
    .unwrap();
}

#[test]
fn on_kubernetes_the_front_end_changes_its_form_and_the_snapshot_pod_saves() {
    let masters = cluster();
    let worker = masters.host("w1");
    for command in Guide::read("guides/endpoint.md").commands("frontend install") {
        etcdha(&masters, 0, &command);
    }
    balances_by(worker, UNIT);
    let again = etcdha(&masters, 0, "frontend install");
    assert!(again.contains("Nothing to do"), "{again}");

    // A boot starts with an empty kernel table.
    worker.power_off().unwrap();
    worker.power_on().unwrap();
    balances_by(worker, UNIT);

    let archive = masters.file("etcdha.tar");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/image");
    let made = run(Command::new(script).arg(binary()).arg(&archive)).unwrap();
    worker.import_image(&archive).unwrap();
    etcdha(&masters, 0, "frontend install --as static-pod");
    balances_by(worker, POD);

    fs::remove_file(worker.path(ON_HOST)).unwrap();
    the_pod_stays_if_the_unit_does_not_run(&masters);
    etcdha(&masters, 0, "frontend install --as systemd");
    assert!(worker.path(ON_HOST).exists());
    balances_by(worker, UNIT);

    masters.host("m1").import_image(&archive).unwrap();
    the_snapshot_pod_saves(&masters, made.stdout.lines().last().unwrap());
    it_is_removed_by_ssh_and_then_from_the_kernel(&masters);
}

fn it_is_removed_by_ssh_and_then_from_the_kernel(masters: &Masters) {
    let worker = masters.host("w1");
    let tables = || worker.check(&["nft", "list", "tables"]).unwrap().stdout;
    let printed = etcdha(masters, 0, "frontend remove");
    assert!(!worker.path(UNIT).exists());
    let is_active = worker.check(&["systemctl", "is-active", "etcdha-frontend"]);
    assert!(is_active.is_err(), "{is_active:?}");
    let hosts = fs::read_to_string(worker.path("/etc/hosts")).unwrap();
    assert!(!hosts.contains(NAME), "{hosts}");

    // Only a command on the node itself changes its kernel, and the plan names that command.
    assert!(tables().contains("etcdha"));
    let advice = format!("frontend remove --this-host --vip {VIP}:6443");
    assert!(words(&printed).join(" ").contains(&advice), "{printed}");
    let command = format!("{ON_HOST} {advice} --yes");
    let cleaned = worker.check(&words(&command)).unwrap().stdout;
    assert!(
        cleaned.contains("Nothing of the front end is left"),
        "{cleaned}"
    );
    assert!(!tables().contains("etcdha"));
    let again = etcdha(masters, 0, "frontend remove");
    assert!(again.contains("Nothing to do"), "{again}");
}

fn the_pod_stays_if_the_unit_does_not_run(masters: &Masters) {
    let worker = masters.host("w1");
    let broken = "#!/bin/sh\necho wrong processor; exit 1\n";
    worker.write("/opt/etcdha", broken).unwrap();
    worker.check(&["chmod", "+x", "/opt/etcdha"]).unwrap();
    let printed = etcdha(
        masters,
        1,
        "frontend install --as systemd --binary /opt/etcdha",
    );
    assert!(printed.contains("wrong processor"), "{printed}");
    balances_by(worker, POD);
}

fn the_snapshot_pod_saves(masters: &Masters, image: &str) {
    let install = "snapshot schedule install --as static-pod /var/backups/etcd --keep-last 28";
    let key = masters.run_expecting(0, &words("snapshot keygen backup.key -o json"));
    let key = json(&key.stdout);
    let recipient = key["recipient"].as_str().unwrap();
    let install = format!("{install} --image {image} --recipient {recipient}");
    etcdha(masters, 0, &install);
    let list = ["snapshot", "list", "-o", "json"];
    let backups = masters.host("m1").path("/var/backups/etcd");
    let listed = run(Command::new(binary()).args(list).arg(&backups)).unwrap();
    assert!(listed.stdout.contains("\"proven\""), "{listed:?}");

    // The pod can't read its host, and still its backup has the keys of the cluster.
    let mut extract = Command::new(binary());
    extract.args(["snapshot", "extract"]).arg(backups);
    extract.arg("--identity").arg(masters.file("backup.key"));
    run(extract.arg("--out").arg(masters.file("extracted"))).unwrap();
    let path = "/etc/kubernetes/pki/sa.key";
    let extracted = fs::read(masters.file(&format!("extracted/master{path}"))).unwrap();
    assert!(extracted == fs::read(masters.host("m1").path(path)).unwrap());

    let again = etcdha(masters, 0, &install);
    assert!(again.contains("in place already"), "{again}");
}
