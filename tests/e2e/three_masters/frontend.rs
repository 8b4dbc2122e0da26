//! A worker joins through the virtual address, which its own kernel balances, and is unaffected by
//! what happens to the masters: they are killed, frozen and cut off one after the other, and their
//! etcd grows.
//!
//! The machine's kernel has no IPVS, so this uses nftables; `scripts/ipvs-vm` covers IPVS.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use etcdha_testbed::kubernetes::{Api, ApiClients, KUBEADM_CONFIG, write_kubeadm_config};
use etcdha_testbed::{BedConfig, Host, Output, capture, run, wait};

use super::frontend_load::{Load, LoadStats, Moment};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::{PROGRAM, binary};

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
const VIP: &str = "169.254.247.1";
const NAME: &str = "api.prod.test";
/// The hosts that join through the virtual address.
const JOINING: [&str; 3] = ["w1", "m2", "m3"];
const CONFIG: &str = "/etc/etcdha/frontend/frontend.yaml";

/// Minimum duration of a fault: longer than it takes to be detected.
const FAULT: Duration = Duration::from_secs(5);
/// After 0.3 s no connection should go to a killed apiserver, and after 3.2 s none to a silent one.
/// Three more real control planes may run next to this one: the slack and the failure limits allow
/// for twelve processes competing for two CPUs.
const SLACK: Duration = Duration::from_secs(4);

struct Fixture {
    masters: Masters,
    table: Vec<(String, LoadStats, usize)>,
}

fn declare(masters: &Masters, names: &[&str]) {
    let nodes: Vec<_> = names.iter().map(|name| (*name, "")).collect();
    masters.declare(
        "stacked",
        &[&nodes[..], &[("w1", "roles: [worker]")]].concat(),
    );
    let path = masters.file("etcdha.yaml");
    let mut text = std::fs::read_to_string(&path).unwrap();
    text += &format!(
        "frontend: {{vip: {VIP}, plane: nft}}\napiserver: {{controlPlaneEndpoint: '{NAME}:6443'}}\n"
    );
    std::fs::write(&path, text).unwrap();
}

/// Follows "Create a cluster with kubeadm" of docs/guides/kubeadm.md, up to `kubeadm init`.
fn prepare() -> Masters {
    let hosts = BedConfig::new(PROGRAM).systemd_hosts(&MASTERS);
    let mut masters = Masters::booted(hosts.systemd_hosts(&["w1"]));
    declare(&masters, &MASTERS);
    let settings = format!("controlPlaneEndpoint: {NAME}:6443\napiServer: {{certSANs: [{VIP}]}}");
    let m1 = masters.host("m1");
    write_kubeadm_config(m1, &settings).unwrap();
    let certs = format!("kubeadm init phase certs all --config {KUBEADM_CONFIG}");
    m1.check(&certs.split(' ').collect::<Vec<_>>()).unwrap();
    let archive = image(&masters);
    for name in JOINING {
        masters.host(name).import_image(&archive).unwrap();
        masters.host(name).install(Path::new(binary())).unwrap();
    }
    std::fs::copy(ca(&masters), masters.file("ca.crt")).unwrap();
    let install = [
        "frontend",
        "install",
        "--as=static-pod",
        "--yes",
        "--ca=ca.crt",
    ];
    let output = masters.run_expecting(0, &install);
    assert!(output.stdout.contains("w1 is another host"), "{output:?}");
    let again = masters.run_expecting(0, &install);
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    masters.init(&settings);
    masters
}

/// The CA of the apiservers.
fn ca(masters: &Masters) -> String {
    let path = masters.host("m1").path("/etc/kubernetes/pki/ca.crt");
    path.to_string_lossy().into_owned()
}

/// etcdha on the worker.
fn on_worker(masters: &Masters, args: &[&str]) -> Output {
    let mut command = masters.host("w1").command("etcdha").unwrap();
    capture(command.args(args).args(["--config", CONFIG])).unwrap()
}

/// Builds the `FROM scratch` image with the script that users run.
fn image(masters: &Masters) -> std::path::PathBuf {
    let archive = masters.file("etcdha.tar");
    let root = env!("CARGO_MANIFEST_DIR");
    let mut script = Command::new(format!("{root}/scripts/image"));
    let output = run(script.arg(binary()).arg(&archive)).unwrap();
    assert!(output.stdout.contains("localhost/etcdha:"), "{output:?}");
    archive
}

/// `kubeadm join` by the control plane's name.
fn join(masters: &Masters) {
    let hosts = JOINING.map(|name| masters.host(name));
    for host in hosts {
        host.check(&["etcdha", "frontend", "once", "--yes"])
            .unwrap();
    }
    masters.join().workers(&hosts).unwrap();
    let worker = masters.host("w1");
    let conf = std::fs::read_to_string(worker.path("/etc/kubernetes/kubelet.conf")).unwrap();
    assert!(conf.contains(&format!("https://{NAME}:6443")), "{conf}");
}

/// The log of the worker's front end.
fn frontend_log(masters: &Masters) -> String {
    let worker = masters.host("w1");
    worker.container_log("etcdha-frontend", "etcdha-frontend")
}

/// How many servers the worker's kernel uses.
fn in_use(masters: &Masters) -> usize {
    let output = on_worker(masters, &["frontend", "status", "-o", "json"]);
    let status: serde_json::Value = serde_json::from_str(&output.stdout).unwrap_or_default();
    let servers = status["services"][0]["servers"].as_array().cloned();
    let servers = servers.unwrap_or_default().into_iter();
    servers.filter(|server| server["state"] == "in use").count()
}

fn wait_in_use(masters: &Masters, count: usize) {
    wait::until("the kernel to use the servers", READY, || {
        let found = in_use(masters);
        anyhow::ensure!(
            found == count,
            "{found} of {count}; {}",
            frontend_log(masters)
        );
        Ok(())
    })
    .unwrap();
}

/// The PID of a master's apiserver, in the host's namespace. The kubelet may still report one that
/// has just been replaced.
fn apiserver(host: &Host) -> String {
    wait::until("a running apiserver", READY, || {
        let pod = host.pod("kube-apiserver")?;
        let container = pod.and_then(|pod| pod.containers.into_iter().next());
        let pid = container
            .and_then(|container| container.pid)
            .context("no process")?;
        let program = host.run(&["cat", &format!("/proc/{pid}/comm")])?.stdout;
        anyhow::ensure!(program.trim() == "kube-apiserver", "{pid} is {program:?}");
        Ok(pid.to_string())
    })
    .unwrap()
}

fn signal(host: &Host, signal: &str, pid: &str) {
    let done = host.run(&["kill", signal, pid]).unwrap();
    assert!(done.status.success(), "{done:?}");
}

impl Fixture {
    /// Records the clients' results since `from`.
    fn record(&mut self, what: String, load: &Load, from: Moment, lost_writes: usize) -> LoadStats {
        // Give the most recent clients time to finish.
        thread::sleep(Duration::from_millis(500));
        let since = load.since(from);
        self.table.push((what, since, lost_writes));
        since
    }

    /// Injects a fault into a master and lets it recover, while the clients continue.
    fn inject_fault(&mut self, name: &str, fault: &str, load: &Load, clients: &ApiClients) {
        let host = self.masters.host(name);
        let pid = apiserver(host);
        let (failed, from) = (clients.failed().len(), Moment::now());
        match fault {
            "killed" => signal(host, "-KILL", &pid),
            "frozen" => signal(host, "-STOP", &pid),
            _ => host.cut().unwrap(),
        }
        thread::sleep(FAULT);
        match fault {
            "killed" => {}
            "frozen" => signal(host, "-CONT", &pid),
            _ => host.heal().unwrap(),
        }
        wait_in_use(&self.masters, 3);
        let lost = clients.failed().len() - failed;
        let since = self.record(format!("{name} {fault}"), load, from, lost);
        let (limit, most) = match fault {
            "killed" => (Duration::from_millis(300), 12),
            _ => (Duration::from_millis(3200), 40),
        };
        let is_within = since.out <= limit + SLACK && since.failed <= most;
        assert!(
            is_within,
            "{name} {fault}: {since:?}; {}",
            frontend_log(&self.masters)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_is_unaffected_by_failures_of_the_masters() {
    let masters = prepare();
    join(&masters);
    wait::until("the front end's mirror pod to run", READY, || {
        let args = ["pod", "etcdha-frontend-w1", "--namespace=kube-system"];
        let pod = masters.kubectl("m1").get_json(&args)?;
        anyhow::ensure!(pod["status"]["phase"] == "Running", "{}", pod["status"]);
        Ok(())
    })
    .unwrap();

    let worker = masters.host("w1");
    let url = format!("https://{NAME}:6443");
    let api = Api::from_host(masters.host("m1"), worker, &url).unwrap();
    let clients = ApiClients::start_like_kubectl(api).unwrap();
    let load = Load::start(worker, &ca(&masters), VIP, NAME);
    clients.wait_for(5, READY).await.unwrap();
    let mut fixture = Fixture {
        masters,
        table: Vec::new(),
    };
    grow(&mut fixture, &load, &clients);
    for name in MASTERS {
        for fault in ["killed", "frozen", "cut off"] {
            fixture.inject_fault(name, fault, &load, &clients);
        }
    }
    clients.wait_for(5, READY).await.unwrap();
    load.end();
    for (what, since, lost_writes) in &fixture.table {
        let (clients, failed, out) = (since.clients, since.failed, since.out.as_secs_f64());
        println!(
            "{what:<16} {clients:>4} clients {failed:>3} failed, out of use after {out:.2} s; {lost_writes} writes failed"
        );
    }
    let hosts: Vec<&Host> = MASTERS
        .iter()
        .map(|name| fixture.masters.host(name))
        .collect();
    let verified = clients.verify(&hosts, READY).await.unwrap();
    println!(
        "{} writes acknowledged: each is on every master, and the watcher heard of each (watches: {}, lists: {})",
        verified.acked, verified.watches, verified.lists
    );
    remove_frontend(&fixture.masters);
}

/// etcd grows from one member to three, two apiservers are added, m1 restarts, and all are pointed
/// at every member.
fn grow(fixture: &mut Fixture, load: &Load, clients: &ApiClients) {
    let (failed, from) = (clients.failed().len(), Moment::now());
    fixture.masters.grow(&["m2", "m3"]);
    fixture
        .masters
        .run_expecting(0, &["frontend", "install", "--yes"]);
    wait_in_use(&fixture.masters, 3);
    let hosts = std::fs::read_to_string(fixture.masters.host("m2").path("/etc/hosts")).unwrap();
    let own = format!("{} {NAME}", fixture.masters.host("m2").address());
    assert!(hosts.contains(&own), "{hosts}");
    let lost = clients.failed().len() - failed;
    let since = fixture.record("grown to three".into(), load, from, lost);
    // None should fail, unless starved of CPU.
    assert!(since.failed <= 3, "{since:?}");

    for (what, command) in [
        ("m1 restarted", &["member", "add", "m1", "--yes"][..]),
        ("repointed", &["etcd", "repoint", "--yes"]),
    ] {
        let (failed, from) = (clients.failed().len(), Moment::now());
        fixture.masters.run_expecting(0, command);
        wait_in_use(&fixture.masters, 3);
        let lost = clients.failed().len() - failed;
        let since = fixture.record(what.into(), load, from, lost);
        assert!(since.failed <= 12, "{what}: {since:?}");
    }
}

/// Removes the front end, and asserts that nothing is left on any node.
fn remove_frontend(masters: &Masters) {
    masters.run_expecting(0, &["frontend", "remove", "--yes"]);
    for name in [&MASTERS[..], &["w1"]].concat() {
        let hosts = std::fs::read_to_string(masters.host(name).path("/etc/hosts"));
        assert!(!hosts.unwrap_or_default().contains(NAME), "{name}");
    }
    wait::until("the pod to be gone", READY, || {
        let pod = masters.host("w1").pod("etcdha-frontend")?;
        anyhow::ensure!(pod.is_none(), "{pod:?}");
        Ok(())
    })
    .unwrap();
    let mut clean = masters.host("w1").command("etcdha").unwrap();
    let clean = capture(clean.args(["frontend", "remove", "--this-host", "--yes"])).unwrap();
    assert!(clean.status.success(), "{clean:?}");
    let table = masters.host("w1").run(&["nft", "list", "tables"]).unwrap();
    assert!(!table.stdout.contains("etcdha"), "{table:?}");
    let route = masters
        .host("w1")
        .run(&["ip", "route", "show", "table", "local", VIP])
        .unwrap();
    assert_eq!(route.stdout.trim(), "");
}
