//! What a node's clients get at the virtual address, and whether etcdha reports the same.

use etcdha_testbed::wait;
use rustix::process::Signal;

use super::fixture::{Fixture, SOON, VIP};
use super::programs::TLS_SERVER;
use crate::support::binary;

/// The second master's address, in a second network that the node is also in.
const OWN: &str = "10.78.0.12";

struct Scenario {
    fixture: Fixture,
    file: String,
}

impl Scenario {
    /// One master in the node's network and one in a second network; each is reachable only in its
    /// own.
    fn new() -> Self {
        let fixture = Fixture::with(TLS_SERVER);
        let node = format!("{}/32", fixture.worker().address());
        for (host, args) in [
            ("w1", "addr add 10.78.0.21/24 dev eth0"),
            ("m2", "addr add 10.78.0.12/24 dev eth0"),
            ("m2", &format!("route add blackhole {node}")),
        ] {
            run(&fixture, host, "ip", args);
        }
        let file = fixture.bed.scratch().unwrap().join("two.yaml");
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nplane: nft\nprobe: {{insecure: true, interval: 200ms}}\n\
             services:\n- vip: {VIP}\n  servers:\n  - {{address: {}, name: m1}}\n  - {{address: {OWN}, name: m2}}\n",
            fixture.host("m1").address()
        );
        std::fs::write(&file, text).unwrap();
        let file = file.display().to_string();
        Self { fixture, file }
    }

    fn frontend(&self, code: i32, args: &str) -> String {
        let output = self
            .fixture
            .frontend(code, &format!("{args} --config {}", self.file));
        // Long remarks wrap to the next line.
        (output.stdout + &output.stderr).replace("\n  ", " ")
    }

    /// The masters that answer eight connections.
    fn answers(&self) -> Vec<String> {
        let url = format!("https://{VIP}:6443/");
        let answers = (0..8).map(|_| {
            let curl = ["curl", "-ksS", "-m", "3", &url];
            let output = self.fixture.worker().run(&curl).unwrap();
            assert!(output.status.success(), "{}", output.stderr);
            output.stdout.trim().to_owned()
        });
        let mut answers: Vec<_> = answers.collect();
        answers.sort();
        answers.dedup();
        answers
    }

    fn wait_log(&self, what: &str) {
        let log = || self.fixture.worker().log("care");
        wait::until_true(what, SOON, || log().contains(what))
            .unwrap_or_else(|error| panic!("{error}\n{}", log()));
    }

    /// Adds DNAT for the virtual port, like a published container port, in a chain with this
    /// priority.
    fn publish(&self, table: &str, priority: i32, to: &str) {
        self.fixture.nft(&format!("add table ip {table}"));
        self.fixture.nft(&format!(
            "add chain ip {table} out {{ type nat hook output priority {priority} ; }}"
        ));
        self.fixture.nft(&format!(
            "add rule ip {table} out fib daddr type local tcp dport 6443 dnat to {to}"
        ));
    }
}

fn run(fixture: &Fixture, host: &str, program: &str, args: &str) {
    let mut command = vec![program];
    command.extend(args.split(' '));
    let output = fixture.host(host).run(&command).unwrap();
    assert!(output.status.success(), "{args}: {}", output.stderr);
}

#[test]
fn clients_reach_servers_in_two_networks_and_a_competing_dnat_is_reported() {
    let scenario = Scenario::new();
    let fixture = &scenario.fixture;
    scenario.frontend(0, "once --yes");
    assert_eq!(scenario.answers(), ["m1", "m2"]);
    let program = binary();
    let args = [program, "frontend", "run", "--config", &scenario.file];
    let mut controller = fixture.worker().spawn("care", &args).unwrap();
    scenario.wait_log(&format!("server {OWN}:6443 was unknown, is ready"));

    // A published port's DNAT comes later, whichever table was created first.
    let nowhere = format!("{}:9", fixture.host("m1").address());
    scenario.publish("published", -100, &nowhere);
    assert_eq!(scenario.answers(), ["m1", "m2"]);
    scenario.frontend(0, "status");

    // A chain that comes first takes the connections, which is reported everywhere.
    let foreign = format!("{}:6443", fixture.host("m3").address());
    scenario.publish("thief", -150, &foreign);
    assert_eq!(scenario.answers(), ["m3"]);
    scenario.wait_log(&format!(
        "connections get to {foreign}, which is not one of its servers"
    ));
    let status = scenario.frontend(5, "status");
    assert!(
        status.contains(&foreign) && status.contains("(m2)"),
        "{status}"
    );
    let checked = scenario.frontend(5, "check");
    assert!(
        checked.contains("vip-unreachable") && checked.contains(&foreign),
        "{checked}"
    );
    let metrics = ["curl", "-s", "http://127.0.0.1:10269/metrics"];
    let metrics = fixture.worker().run(&metrics).unwrap().stdout;
    let unreachable = format!("etcdha_frontend_reachable{{service=\"{VIP}:6443\"}} 0");
    assert!(metrics.contains(&unreachable), "{metrics}");
    fixture.nft("delete table ip thief");
    scenario.wait_log("clients of this node get through again");
    scenario.frontend(0, "status");

    controller.signal(Signal::KILL);
    controller.wait().unwrap();
    without_controller(&scenario);
}

/// The kernel keeps balancing. The missing controller is reported, and is an error if one is
/// installed.
fn without_controller(scenario: &Scenario) {
    let status = scenario.frontend(0, "status");
    assert!(
        status.contains("the apiservers' health is not being checked"),
        "{status}"
    );
    let manifest = "/etc/kubernetes/manifests/etcdha-frontend.yaml";
    let install = format!("mkdir -p /etc/kubernetes/manifests && echo '# a pod' > {manifest}");
    let worker = scenario.fixture.worker();
    let installed = worker.run(&["sh", "-c", &install]).unwrap();
    assert!(installed.status.success(), "{}", installed.stderr);
    let status = scenario.frontend(5, "status");
    assert!(status.contains(manifest), "{status}");
    worker.run(&["rm", manifest]).unwrap();

    // A drained server shows why it is out of use, and an invalid file hides nothing.
    let state = scenario.fixture.bed.scratch().unwrap().join("state");
    let state = format!("--state-dir {}", state.display());
    let drained = scenario.frontend(0, &format!("drain {OWN} --yes {state}"));
    assert!(drained.contains("set server"), "{drained}");
    let status = scenario.frontend(0, &format!("status {state}"));
    assert!(status.contains("draining (drained by hand)"), "{status}");
    std::fs::write(&scenario.file, "kind: Frontend\nservices: 5\n").unwrap();
    let status = scenario.frontend(5, &format!("status {state}"));
    assert!(
        status.contains(&format!("{OWN}:6443")) && status.contains("the file was not loaded"),
        "{status}"
    );

    let list = format!("remove --this-host --vip {VIP} --plane nft --yes {state}");
    scenario.fixture.frontend(0, &list);
    let path = scenario
        .fixture
        .bed
        .scratch()
        .unwrap()
        .join("state/frontend");
    assert!(!path.exists(), "the list of drained servers is left");
}
