//! `apply` on a stock cluster with one master, no endpoint, and encrypted Secrets. m2 is bare, and
//! m3 and w1 are workers.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use etcdha_testbed::kubernetes::{Api, ApiClients, FailedWrite, outside_leader_moves};
use etcdha_testbed::{BedConfig, Host, wait};

use super::NAMES;
use super::prediction::Prediction;
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::member_add::run::StepEvent;
use crate::support::{PROGRAM, binary, json};

pub(super) const ENCRYPTION: &str = "/etc/kubernetes/encryption/config.yaml";
const SETTINGS: &str = "apiServer:
  extraArgs: [{name: encryption-provider-config, value: /encryption/config.yaml}]
  extraVolumes:
  - {name: encryption, hostPath: /etc/kubernetes/encryption, mountPath: /encryption, readOnly: true}";
const TEMPLATE: &str = "/etc/cloud/templates/hosts.debian.tmpl";

#[tokio::test(flavor = "multi_thread")]
async fn one_master_becomes_three_and_the_first_is_replaced() {
    let masters = &stock(&["m1", "m2", "m3", "w1", "w2"]);
    unfit_hosts_are_refused(masters);
    let (m1, w1) = (masters.host("m1"), masters.host("w1"));
    let header = format!("# a.) make changes to the master file in {TEMPLATE}\n");
    let hosts = header + &read(w1, "/etc/hosts");
    for file in ["/etc/hosts", TEMPLATE] {
        w1.write(file, &hosts).unwrap();
    }
    let pod = run_pod(masters, "m1", "before");

    let clients = ApiClients::start(Api::like_kubelet_of(m1, w1).unwrap()).unwrap();
    a_missing_image_changes_nothing(masters);
    a_failed_join_leaves_the_endpoint_to_undo(masters);
    no_write_to_the_first_master_fails_during_apply(masters);
    let hosts = NAMES.map(|name| masters.host(name));
    let verified = clients.verify(&hosts, READY).await.unwrap();
    assert_eq!(outside_leader_moves(&verified.failed, m1).unwrap(), []);
    is_complete(masters);
    a_discovered_file_has_nothing_to_do(masters);
    the_survey_covers_nearly_all_reads(masters);
    assert_eq!(container_of(masters, "m2", "before").unwrap(), pod);
    assert_eq!(read(w1, TEMPLATE), read(w1, "/etc/hosts"));

    m1.power_off().unwrap();
    run_pod(masters, "m2", "after");

    let w2 = masters.host("w2").address();
    let line = format!("members:\n  - {{name: w2, address: {w2}, ssh: w2, roles: [worker]}}\n");
    let file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let file = file.replacen("members:\n", &line, 1);
    masters.operator().write("etcdha.yaml", &file).unwrap();
    let output = masters.run_expecting(5, &["apply", "--yes"]).stdout;
    for part in ["left alone: m1", "the etcd member of m1 is down"] {
        assert!(output.contains(part), "{output}");
    }
    masters.kubectl("m2").run(&["get", "node", "w2"]).unwrap();

    let advice = masters.run_expecting(5, &["status"]).stdout;
    assert!(
        advice.contains("If m1 does not come back: reinstall it"),
        "{advice}"
    );

    let label = words("label node m1 rack=a topology.kubernetes.io/zone=b");
    masters.kubectl("m2").run(&label).unwrap();
    reinstall(m1);
    let advice = masters.run_expecting(5, &["status"]).stdout;
    assert!(
        advice.contains("holds no member's data; fix: etcdha apply"),
        "{advice}"
    );
    let apply = Guide::read("emergency/members.md").confirmed("apply");
    let prediction = Prediction::of_apply(masters);
    let output = masters.run_expecting(0, &words(&apply)).stdout;
    prediction.assert_came_true(masters, &output);
    let result = "with 3 of 3 members healthy and 3 of 3 apiservers ready.";
    assert!(output.contains(result), "{output}");
    is_complete(masters);
    let labelled = words("get nodes -o name -l rack=a,topology.kubernetes.io/zone=b");
    assert_eq!(
        masters.kubectl("m2").run(&labelled).unwrap().stdout.trim(),
        "node/m1"
    );

    masters.run_expecting(0, &["reset", "w2", "--yes"]);
    assert!(masters.kubectl("m2").get_json(&["node", "w2"]).is_err());
    assert!(
        !masters
            .host("w2")
            .path("/etc/kubernetes/kubelet.conf")
            .exists()
    );
}

/// Each read that a survey misses costs a round trip, and `-v` shows it. There are hundreds in all.
fn the_survey_covers_nearly_all_reads(masters: &Masters) {
    for line in ["status -v", "doctor -v", "apply --dry-run -v"] {
        let log = etcdha_testbed::capture(&mut masters.etcdha(&words(line)))
            .unwrap()
            .stderr;
        for host in ["m2", "w1"] {
            let starts = ["read", "look at", "list"].map(|verb| format!("{host}: {verb} "));
            let is_read = |line: &&str| starts.iter().any(|start| line.contains(start));
            let reads = Vec::from_iter(log.lines().filter(is_read));
            assert!((1..=20).contains(&reads.len()), "{line}: {reads:#?}");
        }
    }
}

#[test]
fn absent_nodes_leave_whether_they_run_or_are_gone() {
    let masters = &Masters::initialized(&["m1", "m2", "m3", "m4", "w1", "w2"]);
    masters.join().worker(masters.host("w1")).unwrap();
    let apply = |code, entries: &[(&str, &str)]| {
        let before = fs::read_to_string(masters.file("etcdha.yaml")).unwrap_or_default();
        masters.declare("stacked", entries);
        let mut file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
        file.extend(before.find("apiserver:").map(|at| &before[at..]));
        masters.operator().write("etcdha.yaml", &file).unwrap();
        let output = masters.run_expecting(code, &["apply", "--yes", "--no-restart"]);
        output.stdout + &output.stderr
    };
    let (worker, absent) = ("roles: [worker]", "state: absent");
    apply(0, &[("m1", ""), ("m2", ""), ("m3", ""), ("w1", worker)]);
    let output = apply(0, &[("m1", ""), ("m2", ""), ("m3", "")]);
    assert!(output.contains("--no-restart postpones"), "{output}");
    assert!(!output.contains("Nothing to do"), "{output}");
    assert!(output.contains("left alone: w1"), "{output}");
    joins_by_itself(masters, "w2");
    let install =
        "snapshot schedule install --as systemd /var/backups/etcd --every 6h --node m1 --yes";
    masters.run_expecting(0, &Vec::from_iter(install.split(' ')));
    let output = apply(3, &[("m1", absent), ("m2", ""), ("m3", "")]);
    assert!(output.contains("--allow-quorum-risk"), "{output}");

    // m1 runs, and has the CA that the file names.
    let w1 = ("w1", &*format!("{worker}\n  {absent}"));
    let output = apply(0, &[("m1", absent), ("m2", ""), ("m3", ""), ("m4", ""), w1]);
    assert!(output.contains("Only m1 saves scheduled"), "{output}");
    follows_and_leaves(masters, "w2", &["m2", "m3", "m4"]);
    has_only(masters, &["m2", "m3", "m4"]);
    for host in [masters.host("m1"), masters.host("w1")] {
        assert!(!host.path("/etc/kubernetes/kubelet.conf").exists());
        assert!(!read(host, "/etc/hosts").contains(".internal"));
    }
    let kept = masters
        .host("m1")
        .check(&["find", "/var/lib/etcd", "-name", "db"]);
    assert!(kept.unwrap().stdout.contains(".etcdha-removed-"));

    masters.host("m3").power_off().unwrap();
    let last = [("m1", ""), ("m2", ""), ("m3", absent), ("m4", "")];
    wait::until("m3 to be NotReady", READY, || {
        let row = masters.kubectl("m2").run(&["get", "node", "m3"])?.stdout;
        anyhow::ensure!(row.contains("NotReady"), "{row}");
        Ok(())
    })
    .unwrap();
    assert!(apply(3, &last).contains("[brings-back]"));
    let output = masters.run_expecting(0, &words("apply --yes --no-restart --bring-back m1"));
    assert!(output.stdout.contains("May any one master die?  yes"));
    has_only(masters, &["m1", "m2", "m4"]);
    // A colleague's copy of the file still has the entry that has removed the first m1.
    let stale = [("m1", absent), ("m2", ""), ("m3", absent), ("m4", "")];
    let output = apply(3, &stale);
    assert!(output.contains("[node-joined-later]"), "{output}");
    let confirmed = "apply --remove-again m1 --allow-quorum-risk --no-restart --dry-run";
    let output = masters.run_expecting(0, &Vec::from_iter(confirmed.split(' ')));
    assert!(
        output.stdout.contains("Removed from etcd: m1"),
        "{output:?}"
    );

    masters.host("m3").power_on().unwrap();
    assert!(apply(0, &last).contains("resetting m3"));
    has_only(masters, &["m1", "m2", "m4"]);
    assert!(apply(0, &last).contains("Nothing to do"));
    masters.wait_healthy();
}

/// Joins a bare worker that is in no cluster file.
fn joins_by_itself(masters: &Masters, name: &str) {
    let (m1, worker) = (masters.host("m1"), masters.host(name));
    let printed = m1.check(&["kubeadm", "token", "create", "--print-join-command"]);
    let printed = printed.unwrap().stdout;
    let printed = Vec::from_iter(printed.split_whitespace());
    let after = |flag| printed[printed.iter().position(|it| *it == flag).unwrap() + 1];
    let (token, hash) = (after("--token"), after("--discovery-token-ca-cert-hash"));
    let master = format!("{}:6443", m1.address());
    fs::copy(binary(), worker.path("/root/etcdha")).unwrap();
    let join = |token: &str, hash: &str| {
        let script = format!(
            "/root/etcdha node join 127.0.0.1:1 {master} --token {token} --discovery-token-ca-cert-hash {hash} --yes 2>&1; \
             echo exit $?"
        );
        worker.check(&["sh", "-c", &script]).unwrap().stdout
    };
    let output = join(token, &format!("sha256:{}", "0".repeat(64)));
    assert!(output.contains("[apiserver-ca-differs]"), "{output}");
    let output = join("abcdef.0123456789abcdef", hash);
    assert!(output.contains("[token-rejected]"), "{output}");
    assert!(!worker.path("/etc/etcdha/frontend").exists());
    let output = join(token, hash);
    assert!(
        output.ends_with("exit 0\n") && !output.contains(token),
        "{output}"
    );
    let search = format!("! grep -rF {token} /var/lib/etcdha /etc/etcdha");
    worker.check(&["sh", "-c", &search]).unwrap();
    let output = join(token, hash);
    assert!(output.contains("Nothing to do"), "{output}");
    let is_registered = || masters.kubectl("m2").run(&["get", "node", name]);
    wait::until("the worker's Node", READY, is_registered).unwrap();
}

/// Checks that the front end of that worker has these masters, also after a restart, and removes it.
fn follows_and_leaves(masters: &Masters, name: &str, expected: &[&str]) {
    let worker = masters.host(name);
    let follows = || {
        let status = worker
            .check(&["/root/etcdha", "frontend", "status"])?
            .stdout;
        for master in ["m1", "m2", "m3", "m4"] {
            let is_listed = status.contains(&format!("{}:6443", masters.host(master).address()));
            anyhow::ensure!(is_listed == expected.contains(&master), "{status}");
        }
        Ok(())
    };
    wait::until("the worker to follow", READY, follows).unwrap();
    worker
        .check(&["systemctl", "restart", "etcdha-frontend"])
        .unwrap();
    wait::until("the worker to remember", READY, follows).unwrap();
    worker.power_off().unwrap();
    masters
        .kubectl("m2")
        .run(&["delete", "node", name])
        .unwrap();
}

/// Old kubeconfigs and the Service `kubernetes` lead to that master whatever the front ends do.
fn no_write_to_the_first_master_fails_during_apply(masters: &Masters) {
    let m1 = masters.host("m1");
    let server = format!("--server=https://{}:6443", m1.address());
    let kubelet = read(m1, "/etc/kubernetes/kubelet.conf");
    let line = Guide::read("start/kubernetes.md").confirmed("apply");
    let prediction = Prediction::of_apply(masters);
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| masters.run_expecting(0, &words(&line)));
        let (mut failed, mut slowest) = (Vec::new(), Duration::ZERO);
        for count in (0..).take_while(|_| !apply.is_finished()) {
            let (name, start) = (format!("direct-{count}"), Instant::now());
            let create = [&server, "create", "configmap", &name];
            let started = jiff::Timestamp::now();
            let answer = masters.kubectl("m1").capture(&create).unwrap();
            if !answer.status.success() {
                failed.push(FailedWrite::since(started, answer.stderr));
            }
            slowest = slowest.max(start.elapsed());
            std::thread::sleep(Duration::from_millis(500));
        }
        let output = apply.join().unwrap();
        println!(
            "{}{}slowest write: {slowest:?}",
            output.stdout, output.stderr
        );
        assert_eq!(outside_leader_moves(&failed, m1).unwrap(), []);
        prediction.assert_came_true(masters, &output.stdout);
    });
    assert!(read(m1, "/etc/kubernetes/manifests/etcd.yaml").contains("state=existing"));
    assert!(read(m1, "/etc/kubernetes/kubelet.conf") == kubelet);
}

fn a_discovered_file_has_nothing_to_do(masters: &Masters) {
    let discover = ["-c", "again.yaml", "discover", "m1", "m2", "m3"];
    masters.run_expecting(0, &discover);
    let output = masters.run_expecting(0, &["-c", "again.yaml", "apply"]);
    assert!(output.stdout.contains("Nothing to do"), "{output:?}");
}

fn has_only(masters: &Masters, names: &[&str]) {
    let get = [
        "get",
        "nodes",
        "--output=jsonpath={.items[*].metadata.name}",
    ];
    assert_eq!(
        masters.kubectl("m2").run(&get).unwrap().stdout,
        names.join(" ")
    );
    let list = json(
        &masters
            .run_expecting(0, &["member", "list", "-o", "json"])
            .stdout,
    );
    let members = list["members"].as_array().unwrap().iter();
    let members: BTreeSet<_> = members.map(|it| it["name"].as_str().unwrap()).collect();
    assert_eq!(Vec::from_iter(members), names);
}

#[test]
fn killed_in_every_step_the_same_command_finishes() {
    let masters = &stock(&["m1", "m2", "m3", "w1"]);
    interrupt_every_step(masters, "apply", Fault::Killed);
    is_complete(masters);
}

#[test]
fn with_a_host_lost_in_every_step_the_same_command_finishes() {
    let masters = &stock(&["m1", "m2", "m3", "w1"]);
    interrupt_every_step(masters, "apply", Fault::HostLost);
    masters.wait_proven();
    is_complete(masters);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// etcdha is killed.
    Killed,
    /// The step's host, or else the first master, loses its power and boots again.
    HostLost,
}

/// Repeats a command, with a fault in the first step that has had none, until it succeeds.
pub(crate) fn interrupt_every_step(masters: &Masters, command: &str, fault: Fault) {
    let (mut seen, mut last_fault) = (BTreeSet::new(), Instant::now());
    'runs: loop {
        let mut run = masters.start(&Vec::from_iter(
            command.split(' ').chain(["--yes", "--output=wide"]),
        ));
        while let Some(event) = run.next() {
            let StepEvent::Started(step) = event else {
                continue;
            };
            let (_, on) = step.rsplit_once(' ').unwrap();
            if !seen.insert(step.clone()) {
                continue;
            }
            // Long enough for kubeadm or systemctl to have begun.
            let millis = 100 * (seen.len() as u64 % 4);
            std::thread::sleep(Duration::from_millis(millis));
            println!("{fault:?} {millis} ms into: {step}");
            if fault == Fault::Killed {
                run.kill();
            } else {
                let host = masters.host(if on.len() == 2 { on } else { "m1" });
                run.while_suspended(|| host.power_off().unwrap());
                host.power_on().unwrap();
                // A run survives if the host is back before it is needed again. It must not
                // finish then, or the remaining steps would get no fault.
                let mut later = std::iter::from_fn(|| run.next())
                    .filter(|it| matches!(it, StepEvent::Started(_)));
                if later.nth(8).is_some() {
                    run.kill();
                    last_fault = Instant::now();
                    continue 'runs;
                }
                let (status, text) = run.end();
                println!(
                    "  {status}: {}",
                    text.lines()
                        .find(|it| it.starts_with("error"))
                        .unwrap_or("")
                );
            }
            last_fault = Instant::now();
            continue 'runs;
        }
        let (status, text) = run.end();
        if status.success() && !text.contains("The restart is postponed") {
            break;
        }
        // A host may hold the lock a moment longer, or be starting its pods.
        let may_pass =
            text.contains("[locked]") || (fault == Fault::HostLost && last_fault.elapsed() < READY);
        assert!(may_pass, "{text}");
        std::thread::sleep(Duration::from_secs(1));
    }
    assert!(seen.len() > 15, "{seen:?}");
}

/// The cluster, and the file that the first command of docs/start/kubernetes.md writes.
fn stock(names: &[&str]) -> Masters {
    let masters = with_encryption(names);
    let workers = [masters.host("m3"), masters.host("w1")];
    masters.join().workers(&workers).unwrap();
    let secret = ["create", "secret", "generic", "old", "--from-literal=a=b"];
    masters.kubectl("m1").run(&secret).unwrap();
    discover_as_documented(&masters);
    masters
}

/// Hosts of which m1 is a stock master that encrypts Secrets.
pub(super) fn with_encryption(names: &[&str]) -> Masters {
    let mut masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(names));
    let m1 = masters.host("m1");
    let key = m1.check(&["sh", "-c", "head -c 32 /dev/urandom | base64"]);
    let config = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n\
         - resources: [secrets]\n  providers: [secretbox: {{keys: [{{name: a, secret: '{}'}}]}}]\n",
        key.unwrap().stdout.trim()
    );
    m1.write(ENCRYPTION, &config).unwrap();
    m1.check(&["chmod", "600", ENCRYPTION]).unwrap();
    masters.init(SETTINGS);
    masters
}

pub(super) fn discover_as_documented(masters: &Masters) {
    let mut line = Guide::read("start/kubernetes.md").command("discover");
    for (number, name) in (11..).zip(NAMES) {
        let address = masters.host(name).address().to_string();
        line = line.replace(&format!("10.0.0.{number}"), &address);
    }
    let line = line.replace("root@", "admin@");
    let output = masters.run_expecting(0, &line.split(' ').collect::<Vec<_>>());
    assert!(output.stdout.contains(": etcdha apply"), "{output:?}");
}

pub(super) fn read(host: &Host, file: &str) -> String {
    fs::read_to_string(host.path(file)).unwrap()
}

fn unfit_hosts_are_refused(masters: &Masters) {
    let before = fs::read(masters.file("etcdha.yaml")).unwrap();
    let (m1, m2) = (masters.host("m1"), masters.host("m2"));
    let refused = |id: &str| {
        let output = masters.run_expecting(3, &["apply", "--yes"]).stderr;
        assert!(output.contains(&format!("[{id}]")), "{output}");
    };
    let other_ca = read(m1, "/etc/kubernetes/pki/front-proxy-ca.crt");
    for (file, text, id) in [
        (
            "/etc/kubernetes/pki/ca.crt",
            &*other_ca,
            "host-of-other-cluster",
        ),
        (ENCRYPTION, "another", "shared-file-differs"),
        (
            "/usr/local/sbin/kubeadm",
            "#!/bin/sh\necho v1.20.2",
            "release-differs",
        ),
    ] {
        m2.write(file, text).unwrap();
        m2.check(&["chmod", "755", file]).unwrap();
        refused(id);
        fs::remove_file(m2.path(file)).unwrap();
    }
    m2.check(&["systemctl", "stop", "containerd"]).unwrap();
    refused("host-unfit");
    m2.check(&["systemctl", "start", "containerd"]).unwrap();
    let address = |verb| m1.check(&["ip", "address", verb, "169.254.247.1/32", "dev", "lo"]);
    address("add").unwrap();
    refused("vip-in-use");
    address("del").unwrap();
    let plan = masters.run_expecting(0, &["apply", "--dry-run"]).stdout;
    assert!(plan.contains("New masters: m2, m3."), "{plan}");
    assert!(plan.lines().count() <= 32, "{plan}");
    let plan = masters
        .run_expecting(0, &["apply", "--dry-run", "-v"])
        .stdout;
    assert!(
        plan.contains("promote m3") && plan.contains(ENCRYPTION),
        "{plan}"
    );
    assert!(!plan.contains("3 of 3 healthy"), "{plan}");
    assert_eq!(fs::read(masters.file("etcdha.yaml")).unwrap(), before);
    assert!(!m2.path("/etc/etcdha").exists());
}

fn a_failed_join_leaves_the_endpoint_to_undo(masters: &Masters) {
    let (m2, w1) = (masters.host("m2"), masters.host("w1"));
    let state = || {
        let maps = [
            "get",
            "-A",
            "configmaps",
            "--output=jsonpath={.items[*].data.kubeconfig}",
        ];
        let maps = masters.kubectl("m1").run(&maps).unwrap().stdout;
        (maps, read(w1, "/etc/kubernetes/kubelet.conf"))
    };
    let (before, wrapper) = (state(), "/usr/local/sbin/kubeadm");
    m2.write(
        wrapper,
        "#!/bin/sh\n[ \"$1\" != join ] && exec /usr/bin/kubeadm \"$@\"\n",
    )
    .unwrap();
    m2.check(&["chmod", "755", wrapper]).unwrap();
    let output = masters.run_expecting(4, &["apply", "--yes"]).stderr;
    assert!(output.contains("kubeadm on m2 exited"), "{output}");
    fs::remove_file(m2.path(wrapper)).unwrap();
    assert!(!m2.path("/etc/kubernetes/pki/ca.key").exists());
    assert_ne!(state(), before);
    // It undoes the last phase that is in effect.
    masters.run_expecting(4, &["undo", "--yes"]);
    assert_eq!(state(), before);
}

fn a_missing_image_changes_nothing(masters: &Masters) {
    let m2 = masters.host("m2");
    let state = || {
        (
            fs::read(masters.file("etcdha.yaml")).unwrap(),
            read(m2, "/etc/hosts"),
        )
    };
    let before = state();
    let images = |args: &[&str]| m2.check(&[&["ctr", "-n=k8s.io", "images"], args].concat());
    let all = images(&["ls", "-q"]).unwrap().stdout;
    let image = all
        .lines()
        .find(|it| it.contains("/kube-scheduler:"))
        .unwrap();
    images(&["tag", image, "localhost/kept:1"]).unwrap();
    images(&["rm", image]).unwrap();
    let output = masters.run_expecting(3, &["apply", "--yes"]).stderr;
    assert!(
        output.contains("[image-missing]") && output.contains(image),
        "{output}"
    );
    assert_eq!(state(), before);
    assert!(!m2.path("/etc/etcdha").exists());
    images(&["tag", "localhost/kept:1", image]).unwrap();
}

/// Starts a pod on w1 through a master's apiserver, and returns its container's ID.
pub(super) fn run_pod(masters: &Masters, through: &str, name: &str) -> String {
    run_pod_with(masters, through, name, masters.host("w1"))
}

/// As [`run_pod`], with the name that the pod's image has on another host.
pub(super) fn run_pod_with(
    masters: &Masters,
    through: &str,
    name: &str,
    images_of: &Host,
) -> String {
    let images = images_of.check(&["ctr", "-n=k8s.io", "images", "ls", "-q"]);
    let images = images.unwrap().stdout;
    let pause = images.lines().find(|it| it.contains("/pause:")).unwrap();
    let image = format!("--image={pause}");
    let run = [
        "run",
        name,
        &image,
        r#"--overrides={"spec":{"nodeName":"w1"}}"#,
    ];
    wait::until("the pod to run", READY, || {
        masters.kubectl(through).capture(&run)?;
        container_of(masters, through, name)
    })
    .unwrap()
}

pub(super) fn container_of(masters: &Masters, through: &str, pod: &str) -> anyhow::Result<String> {
    let pod = masters.kubectl(through).get_json(&["pod", pod])?;
    let container = &pod["status"]["containerStatuses"][0];
    anyhow::ensure!(container["state"]["running"].is_object(), "{container}");
    Ok(container["containerID"].to_string())
}

fn is_complete(masters: &Masters) {
    let result = json(&masters.run_expecting(0, &["apply", "-o", "json"]).stdout);
    assert_eq!(result["result"], "unchanged", "{result}");
    assert_eq!(
        result["controlPlane"]["toleratesMasterFailure"], true,
        "{result}"
    );
    masters.wait_healthy();
    let tokens = ["secrets", "-A", "--selector=etcdha.dev/join-token"];
    let tokens = masters.kubectl("m2").get_json(&tokens).unwrap();
    assert_eq!(tokens["items"], serde_json::json!([]));
    let encryption = read(masters.host("m2"), ENCRYPTION);
    let key = encryption.split('\'').nth(1).unwrap();
    for name in NAMES {
        let host = masters.host(name);
        let secret = masters.kubectl(name).get_json(&["secret", "old"]).unwrap();
        assert_eq!(secret["data"]["a"], "Yg==");
        for file in [ENCRYPTION, "/etc/kubernetes/pki/ca.key"] {
            assert_eq!(host.path(file).metadata().unwrap().mode() & 0o777, 0o600);
        }
        let search = [
            "grep",
            "-rlF",
            "-e",
            key,
            "-e",
            "PRIVATE KEY",
            "/var/lib/etcdha/receipts",
        ];
        let found = host.run(&search).unwrap();
        assert_eq!(found.status.code(), Some(1), "{found:?}");
    }
    masters.assert_works();
}

/// Leaves a host that is off as a new installation with the same address and ssh key would be.
pub(super) fn reinstall(host: &Host) {
    for directory in [
        "/etc/etcdha",
        "/etc/kubernetes",
        "/var/lib/etcd",
        "/var/lib/etcdha",
        "/var/lib/kubelet",
    ] {
        let path = host.path(directory);
        assert!(
            !path.exists() || fs::remove_dir_all(&path).is_ok(),
            "{path:?}"
        );
    }
    host.write("/etc/hosts", "127.0.0.1 localhost\n").unwrap();
    host.power_on().unwrap();
}
