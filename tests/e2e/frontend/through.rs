//! What clients of a node get at the virtual address, and whether etcdha says the same.

use etcdha_testbed::wait;
use rustix::process::Signal;

use super::programs::TLS_SERVER;
use super::stage::{SOON, Stage, VIP};
use crate::support::BINARY;

/// The second master's network, which the node is in as well.
const OWN: &str = "10.78.0.12";

struct Scene {
    stage: Stage,
    file: String,
}

impl Scene {
    /// A master in the node's network and one that knows only its own, each of which answers there alone.
    fn new() -> Self {
        let stage = Stage::with(TLS_SERVER);
        let node = format!("{}/32", stage.worker().address());
        for (host, words) in [
            ("w1", "addr add 10.78.0.21/24 dev eth0"),
            ("m2", "addr add 10.78.0.12/24 dev eth0"),
            ("m2", &format!("route add blackhole {node}")),
        ] {
            run(&stage, host, "ip", words);
        }
        let file = stage.bed.scratch().unwrap().join("two.yaml");
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nplane: nft\nprobe: {{insecure: true, interval: 200ms}}\n\
             services:\n- vip: {VIP}\n  servers:\n  - {{address: {}, name: m1}}\n  - {{address: {OWN}, name: m2}}\n",
            stage.host("m1").address()
        );
        std::fs::write(&file, text).unwrap();
        let file = file.display().to_string();
        Self { stage, file }
    }

    fn front(&self, code: i32, words: &str) -> String {
        let output = self
            .stage
            .front(code, &format!("{words} --config {}", self.file));
        // Long remarks go on in the next line.
        (output.stdout + &output.stderr).replace("\n  ", " ")
    }

    /// The masters that answer to eight connections.
    fn answers(&self) -> Vec<String> {
        let url = format!("https://{VIP}:6443/");
        let answers = (0..8).map(|_| {
            let curl = ["curl", "-ksS", "-m", "3", &url];
            let output = self.stage.worker().run(&curl).unwrap();
            assert!(output.status.success(), "{}", output.stderr);
            output.stdout.trim().to_owned()
        });
        let mut answers: Vec<_> = answers.collect();
        answers.sort();
        answers.dedup();
        answers
    }

    fn told(&self, what: &str) {
        let log = || self.stage.worker().log("care");
        wait::until_true(what, SOON, || log().contains(what))
            .unwrap_or_else(|error| panic!("{error}\n{}", log()));
    }

    /// Translates connections to the virtual port, as a published port does, in a chain of this priority.
    fn publish(&self, table: &str, priority: i32, to: &str) {
        self.stage.nft(&format!("add table ip {table}"));
        self.stage.nft(&format!(
            "add chain ip {table} out {{ type nat hook output priority {priority} ; }}"
        ));
        self.stage.nft(&format!(
            "add rule ip {table} out fib daddr type local tcp dport 6443 dnat to {to}"
        ));
    }
}

fn run(stage: &Stage, host: &str, program: &str, words: &str) {
    let mut command = vec![program];
    command.extend(words.split(' '));
    let output = stage.host(host).run(&command).unwrap();
    assert!(output.status.success(), "{words}: {}", output.stderr);
}

#[test]
fn clients_reach_servers_in_two_networks_and_who_takes_their_connections_is_named() {
    let scene = Scene::new();
    let stage = &scene.stage;
    scene.front(0, "once --yes");
    assert_eq!(scene.answers(), ["m1", "m2"]);
    let program = BINARY;
    let words = [program, "frontend", "care", "--config", &scene.file];
    let mut care = stage.worker().spawn("care", &words).unwrap();
    scene.told(&format!("server {OWN}:6443 was unknown, is ready"));

    // A published port translates later, whichever table is made first or last.
    let nowhere = format!("{}:9", stage.host("m1").address());
    scene.publish("published", -100, &nowhere);
    assert_eq!(scene.answers(), ["m1", "m2"]);
    scene.front(0, "status");

    // One that comes first gets them; that is told everywhere.
    let stranger = format!("{}:6443", stage.host("m3").address());
    scene.publish("thief", -150, &stranger);
    assert_eq!(scene.answers(), ["m3"]);
    scene.told(&format!(
        "connections get to {stranger}, which is none of its servers"
    ));
    let status = scene.front(5, "status");
    assert!(
        status.contains(&stranger) && status.contains("(m2)"),
        "{status}"
    );
    let checked = scene.front(5, "check");
    assert!(
        checked.contains("vip-unreachable") && checked.contains(&stranger),
        "{checked}"
    );
    let numbers = ["curl", "-s", "http://127.0.0.1:10269/metrics"];
    let numbers = stage.worker().run(&numbers).unwrap().stdout;
    let unreachable = format!("etcdha_frontend_reachable{{service=\"{VIP}:6443\"}} 0");
    assert!(numbers.contains(&unreachable), "{numbers}");
    stage.nft("delete table ip thief");
    scene.told("clients of this node get through again");
    scene.front(0, "status");

    care.signal(Signal::KILL);
    care.wait().unwrap();
    without_care(&scene);
}

/// The kernel goes on; that nobody looks after it is told, and a fault where somebody should.
fn without_care(scene: &Scene) {
    let status = scene.front(0, "status");
    assert!(
        status.contains("nobody asks the apiservers for their health"),
        "{status}"
    );
    let manifest = "/etc/kubernetes/manifests/etcdha-frontend.yaml";
    let install = format!("mkdir -p /etc/kubernetes/manifests && echo '# a pod' > {manifest}");
    let worker = scene.stage.worker();
    let installed = worker.run(&["sh", "-c", &install]).unwrap();
    assert!(installed.status.success(), "{}", installed.stderr);
    let status = scene.front(5, "status");
    assert!(status.contains(manifest), "{status}");
    worker.run(&["rm", manifest]).unwrap();

    // A drained one says why it is out, and a mistake in the file hides nothing.
    let state = scene.stage.bed.scratch().unwrap().join("state");
    let state = format!("--state-dir {}", state.display());
    let drained = scene.front(0, &format!("drain {OWN} --yes {state}"));
    assert!(drained.contains("set server"), "{drained}");
    let status = scene.front(0, &format!("status {state}"));
    assert!(status.contains("draining (drained by hand)"), "{status}");
    std::fs::write(&scene.file, "kind: Frontend\nservices: 5\n").unwrap();
    let status = scene.front(5, &format!("status {state}"));
    assert!(
        status.contains(&format!("{OWN}:6443")) && status.contains("the file is not taken over"),
        "{status}"
    );

    let list = format!("clean --vip {VIP} --plane nft --yes {state}");
    scene.stage.front(0, &list);
    let path = scene.stage.bed.scratch().unwrap().join("state/frontend");
    assert!(!path.exists(), "the list of drained servers is left");
}
