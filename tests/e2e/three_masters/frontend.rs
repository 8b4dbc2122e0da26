//! A worker joins through the virtual address, which its own kernel balances, and never notices what becomes of
//! the masters: they are killed, frozen and cut off one after the other, and their etcd grows.
//!
//! The machine's kernel has no IPVS, so this is the plane nft; `scripts/ipvs-vm` has the other one.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use etcdha_testbed::kubernetes::{Api, ApiClients, Kubeadm, KubernetesConfig};
use etcdha_testbed::{Bed, BedConfig, Host, HostConfig, Output, capture, run, wait};

use super::frontend_load::{Load, Moment, Since};
use crate::kubernetes::masters::{ETCD, Masters, READY};
use crate::support::{BINARY, PROGRAM};

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
const VIP: &str = "169.254.247.1";
const NAME: &str = "api.prod.test";
const TOKEN: &str = "abcdef.0123456789abcdef";
const CONFIG: &str = "/etc/etcdha/frontend/frontend.yaml";

/// How long a fault lasts at least: longer than it takes to be noticed.
const FAULT: Duration = Duration::from_secs(5);
/// After 0.3 s no connection should go to a killed apiserver, after 3.2 s none to one that says nothing. Three more real
/// control planes may run beside this one: the slack, and the most failures, are for two processors that twelve programs want.
const SLACK: Duration = Duration::from_secs(4);

struct Stage {
    masters: Masters,
    table: Vec<(String, Since, usize)>,
}

fn kubeadm<'a>(masters: &'a Masters, name: &str) -> Kubeadm<'a> {
    Kubeadm::new(masters.host(name), ETCD)
        .unwrap()
        .endpoint(&format!("{NAME}:6443"))
        .cert_san(VIP)
        .quick_keys()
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

/// Certificates and names come first, on m1 and w1 alike; then m1 becomes a master, m2 and m3 get what masters
/// share, and nothing runs on w1 yet.
fn prepare() -> Masters {
    let worker = HostConfig::named("w1").private("/etc/etcdha");
    let bed = Bed::new(BedConfig::new(PROGRAM).hosts(MASTERS).host(worker)).unwrap();
    let masters = Masters::none(bed).by_ssh();
    declare(&masters, &["m1"]);
    let first = kubeadm(&masters, "m1");
    first.phase(&["certs", "all"]).unwrap();
    first.phase(&["kubeconfig", "all"]).unwrap();
    let install = ["frontend", "install", "--yes"];
    let told = masters.run_expecting(0, &[&install[..], &["--ca"], &[&ca(&masters)]].concat());
    assert!(told.stdout.contains("w1 is another host"), "{told:?}");
    let again = masters.run_expecting(0, &[&install[..], &["--ca"], &[&ca(&masters)]].concat());
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    let config = KubernetesConfig::new(ETCD).control_plane();
    let m1 = masters.host("m1");
    m1.start_kubernetes(config.clone().registered()).unwrap();
    for phase in [["etcd", "local"], ["control-plane", "all"]] {
        first.phase(&phase).unwrap();
    }
    thread::scope(|scope| {
        for name in ["m2", "m3"] {
            let (masters, config) = (&masters, config.clone());
            scope.spawn(move || {
                masters.host(name).start_kubernetes(config).unwrap();
                let own = kubeadm(masters, name);
                own.take_authorities(masters.host("m1")).unwrap();
                own.phase(&["certs", "all"]).unwrap();
                own.phase(&["kubeconfig", "all"]).unwrap();
            });
        }
    });
    masters.kubectl("m1").wait_ready(READY).unwrap();
    masters
}

/// The CA of the apiservers.
fn ca(masters: &Masters) -> String {
    let path = masters.host("m1").path("/etc/kubernetes/pki/ca.crt");
    path.to_string_lossy().into_owned()
}

/// etcdha on the worker.
fn on_worker(masters: &Masters, words: &[&str]) -> Output {
    let mut command = masters.host("w1").command(BINARY).unwrap();
    capture(command.args(words).args(["--config", CONFIG])).unwrap()
}

/// The image, FROM scratch, by the script that a person uses.
fn image(masters: &Masters) -> std::path::PathBuf {
    let archive = masters.file("etcdha.tar");
    let root = env!("CARGO_MANIFEST_DIR");
    let mut script = Command::new(format!("{root}/scripts/image"));
    let output = run(script.arg(BINARY).arg(&archive)).unwrap();
    assert!(output.stdout.contains("localhost/etcdha:"), "{output:?}");
    archive
}

/// `kubeadm join` by the control plane's name; systemd's part, starting the kubelet, is done here.
fn join(masters: &Masters) {
    let first = kubeadm(masters, "m1");
    for phase in [&["upload-config", "all"][..], &["bootstrap-token"]] {
        first.phase(phase).unwrap();
    }
    let token = first.run(&["token", "create", TOKEN]).unwrap();
    assert!(token.status.success(), "{token:?}");
    let worker = masters.host("w1");
    let archive = image(masters);
    thread::scope(|scope| {
        let joining = scope.spawn(|| {
            let endpoint = format!("{NAME}:6443");
            let words = [
                "join",
                &endpoint,
                "--token",
                TOKEN,
                "--discovery-token-unsafe-skip-ca-verification",
                "--node-name=w1",
                "--cri-socket=/run/containerd/containerd.sock",
                "--ignore-preflight-errors=all",
            ];
            kubeadm(masters, "w1").run(&words).unwrap()
        });
        let bootstrap = worker.path("/etc/kubernetes/bootstrap-kubelet.conf");
        wait::until_true("kubeadm to have asked the cluster", READY, || {
            bootstrap.exists() || joining.is_finished()
        })
        .unwrap();
        if bootstrap.exists() {
            worker
                .start_kubernetes(KubernetesConfig::joining())
                .unwrap();
            worker.import_image(&archive).unwrap();
        }
        let joined = joining.join().unwrap();
        let told = "This node has joined the cluster";
        assert!(joined.stdout.contains(told), "{joined:#?}");
    });
    let conf = std::fs::read_to_string(worker.path("/etc/kubernetes/kubelet.conf")).unwrap();
    assert!(conf.contains(&format!("https://{NAME}:6443")), "{conf}");
}

/// What the worker's front end has told.
fn told(masters: &Masters) -> String {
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
        anyhow::ensure!(found == count, "{found} of {count}; {}", told(masters));
        Ok(())
    })
    .unwrap();
}

/// The process of a master's apiserver, as the host numbers it; the kubelet may still tell of one that has just
/// been replaced.
fn apiserver(host: &Host) -> String {
    wait::until("a living apiserver", READY, || {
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

impl Stage {
    /// Tells what clients met since a moment.
    fn tell(&mut self, what: String, load: &Load, from: Moment, lost_writes: usize) -> Since {
        // The last ones have a limit of their own.
        thread::sleep(Duration::from_millis(500));
        let since = load.since(from);
        self.table.push((what, since, lost_writes));
        since
    }

    /// A master is struck and recovers; clients go on.
    fn strike(&mut self, name: &str, fault: &str, load: &Load, clients: &ApiClients) {
        let host = self.masters.host(name);
        let pid = apiserver(host);
        let (failed, from) = (clients.failed(), Moment::now());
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
        let lost = clients.failed() - failed;
        let since = self.tell(format!("{name} {fault}"), load, from, lost);
        let (bar, most) = match fault {
            "killed" => (Duration::from_millis(300), 12),
            _ => (Duration::from_millis(3200), 40),
        };
        let is_within = since.out <= bar + SLACK && since.failed <= most;
        assert!(
            is_within,
            "{name} {fault}: {since:?}; {}",
            told(&self.masters)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_does_not_notice_what_becomes_of_the_masters() {
    let masters = prepare();
    let once = on_worker(&masters, &["frontend", "once", "--yes"]);
    assert!(once.status.success(), "{once:?}");
    join(&masters);
    wait::until("the front end's mirror pod to run", READY, || {
        let words = ["pod", "etcdha-frontend-w1", "--namespace=kube-system"];
        let pod = masters.kubectl("m1").get_json(&words)?;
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
    let mut stage = Stage {
        masters,
        table: Vec::new(),
    };
    grow(&mut stage, &load, &clients);
    for name in MASTERS {
        for fault in ["killed", "frozen", "cut off"] {
            stage.strike(name, fault, &load, &clients);
        }
    }
    clients.wait_for(5, READY).await.unwrap();
    load.end();
    for (what, since, lost_writes) in &stage.table {
        let (clients, failed, out) = (since.clients, since.failed, since.out.as_secs_f64());
        println!(
            "{what:<16} {clients:>4} clients {failed:>3} failed, out of use after {out:.2} s; {lost_writes} writes failed"
        );
    }
    let hosts: Vec<&Host> = MASTERS
        .iter()
        .map(|name| stage.masters.host(name))
        .collect();
    let proof = clients.prove(&hosts, READY).await.unwrap();
    println!(
        "{} writes acknowledged: each is on every master, and the watcher heard of each (watches: {}, lists: {})",
        proof.acked, proof.watches, proof.lists
    );
    take_away(&stage.masters);
}

/// etcd grows from one to three, two apiservers come, and all are pointed at every member.
fn grow(stage: &mut Stage, load: &Load, clients: &ApiClients) {
    let (failed, from) = (clients.failed(), Moment::now());
    declare(&stage.masters, &MASTERS);
    stage.masters.grow(&["m2", "m3"]);
    stage.masters.add_apiservers(&["m2", "m3"]);
    stage
        .masters
        .run_expecting(0, &["frontend", "install", "--yes"]);
    wait_in_use(&stage.masters, 3);
    let hosts = std::fs::read_to_string(stage.masters.host("m2").path("/etc/hosts")).unwrap();
    let own = format!("{} {NAME}", stage.masters.host("m2").address());
    assert!(hosts.contains(&own), "{hosts}");
    let lost = clients.failed() - failed;
    let since = stage.tell("grown to three".into(), load, from, lost);
    // None, but for want of a processor.
    assert!(since.failed <= 3, "{since:?}");

    let (failed, from) = (clients.failed(), Moment::now());
    stage
        .masters
        .run_expecting(0, &["apiserver", "repoint", "--yes"]);
    wait_in_use(&stage.masters, 3);
    let lost = clients.failed() - failed;
    let since = stage.tell("repointed".into(), load, from, lost);
    assert!(since.failed <= 12, "{since:?}");
}

/// Nothing is left on any node.
fn take_away(masters: &Masters) {
    masters.run_expecting(0, &["frontend", "install", "--remove", "--yes"]);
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
    let mut clean = masters.host("w1").command(BINARY).unwrap();
    let clean = capture(clean.args(["frontend", "clean", "--yes"])).unwrap();
    assert!(clean.status.success(), "{clean:?}");
    let table = masters.host("w1").run(&["nft", "list", "tables"]).unwrap();
    assert!(!table.stdout.contains("etcdha"), "{table:?}");
    let route = masters
        .host("w1")
        .run(&["ip", "route", "show", "table", "local", VIP])
        .unwrap();
    assert_eq!(route.stdout.trim(), "");
}
