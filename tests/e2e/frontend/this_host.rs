//! `frontend install` on the host that it runs on.

use etcdha_testbed::Output;

use super::fixture::{EVEN, Fixture, VIP};
use crate::support::binary;

/// A worker on which etcdha runs locally, so the plan configures its kernel too.
struct Worker<'s> {
    fixture: &'s Fixture,
}

impl Worker<'_> {
    const NAME: &'static str = "api.prod.test";
    const HOSTS: &'static str = "127.0.0.1 localhost\n10.9.9.9 other # no line feed";

    fn new(fixture: &Fixture) -> Worker<'_> {
        let state = fixture.worker().path("/var/lib/etcdha");
        let masters = ["m1", "m2", "m3"].map(|name| {
            let (address, root) = (fixture.host(name).address(), fixture.host(name).root());
            format!(
                "- {{name: {name}, address: {address}, root: {}}}\n",
                root.display()
            )
        });
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
             apiserver: {{controlPlaneEndpoint: '{}:6443'}}\nfrontend: {{vip: {VIP}, plane: nft}}\n\
             members:\n{}- {{name: w1, address: {}, roles: [worker]}}\n",
            Self::NAME,
            masters.concat(),
            fixture.worker().address()
        );
        std::fs::write(state.join("etcdha.yaml"), text).unwrap();
        std::fs::write(fixture.worker().path("/etc/hosts"), Self::HOSTS).unwrap();
        let ca = state.join("ca.crt");
        let ca = ca.to_string_lossy();
        let make = [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-keyout",
            "/dev/null",
            "-out",
            &ca,
            "-subj",
            "/CN=ca",
            "-days",
            "2",
        ];
        let made = fixture.worker().run(&make).unwrap();
        assert!(made.status.success(), "{made:?}");
        Worker { fixture }
    }

    fn arguments(command: &str) -> Vec<String> {
        let arguments = format!("{command} --config /var/lib/etcdha/etcdha.yaml --yes");
        let arguments = arguments
            + match command.split(' ').nth(1) {
                Some("install") => " w1 --ca /var/lib/etcdha/ca.crt",
                Some("remove") => " w1",
                _ => "",
            };
        arguments.split_whitespace().map(str::to_owned).collect()
    }

    fn run(&self, command: &str) -> Output {
        let arguments = Self::arguments(command);
        let program = [binary()].into_iter();
        let argv: Vec<_> = program
            .chain(arguments.iter().map(String::as_str))
            .collect();
        let output = self.fixture.worker().run(&argv).unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        output
    }

    /// Runs the command and kills it after `millis` milliseconds.
    fn killed(&self, command: &str, millis: u32) {
        let (arguments, time) = (Self::arguments(command), format!("0.{millis:03}"));
        let program = ["timeout", "--signal=KILL", &time, binary()];
        let argv: Vec<_> = program
            .into_iter()
            .chain(arguments.iter().map(String::as_str))
            .collect();
        self.fixture.worker().run(&argv).unwrap();
    }

    fn hosts(&self) -> String {
        let output = self.fixture.worker().run(&["cat", "/etc/hosts"]);
        output.unwrap().stdout
    }

    /// Lists every file, route and table that is left.
    fn traces(&self) -> String {
        let find = "find /etc/etcdha /etc/kubernetes/manifests /etc/sysctl.d /etc/modules-load.d /etc/systemd/system \
                    /var/lib/etcdha/frontend -type f -path '*frontend*' 2>/dev/null; \
                    ip route show table local | grep 169.254.247; nft list tables | grep etcdha";
        let output = self.fixture.worker().run(&["sh", "-c", find]);
        output.unwrap().stdout
    }
}

#[test]
fn a_local_install_survives_kills_and_is_removed_without_a_trace() {
    let fixture = Fixture::new();
    let worker = Worker::new(&fixture);
    worker.run("frontend install");
    let pod = "/etc/kubernetes/manifests/etcdha-frontend.yaml";
    assert!(worker.traces().contains(pod), "{}", worker.traces());
    assert_eq!(fixture.answers("w1", Worker::NAME, 6), EVEN);
    let again = worker.run("frontend install");
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    worker.run("undo");
    assert_eq!(
        (worker.traces().as_str(), worker.hosts().as_str()),
        ("", Worker::HOSTS)
    );

    for millis in [10, 20, 30, 45, 60, 90] {
        worker.killed("frontend install", millis);
    }
    worker.run("frontend install");
    assert_eq!(fixture.answers("w1", Worker::NAME, 6), EVEN);
    for millis in [10, 20, 30, 45, 60, 90] {
        worker.killed("frontend remove", millis);
    }
    worker.run("frontend remove");
    assert_eq!(
        (worker.traces().as_str(), worker.hosts().as_str()),
        ("", Worker::HOSTS)
    );

    worker.run("frontend install --as systemd");
    fixture.frontend(0, "remove --this-host --yes");
    assert_eq!(
        (worker.traces().as_str(), worker.hosts().as_str()),
        ("", Worker::HOSTS)
    );
    let nothing = fixture.frontend(0, "remove --this-host --yes");
    assert!(nothing.stdout.contains("Nothing was there"), "{nothing:?}");
}
