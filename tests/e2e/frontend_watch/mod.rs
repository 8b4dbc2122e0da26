//! What the front end's controller lets users see and control: drains, the status page, metrics,
//! kernel notifications.

mod drain;
mod listener;
mod page;

use std::time::Duration;

use etcdha_testbed::{Daemon, Output, wait};

use crate::frontend::{Fixture, SOON, TLS_SERVER, VIP};
use crate::support::binary;

/// Where the controller listens on a host.
const CONTROLLER_URL: &str = "http://127.0.0.1:10269";

/// A worker on which the controller runs.
struct ControlledNode {
    fixture: Fixture,
    file: String,
    state: String,
    controller: Option<Daemon>,
}

impl ControlledNode {
    fn new(probe: &str) -> Self {
        let fixture = Fixture::with(TLS_SERVER);
        let file = fixture.file("care", [1, 1, 1], &probe_line(probe));
        let state = fixture.bed.scratch().unwrap().join("state");
        let mut node = Self {
            fixture,
            file,
            state: state.display().to_string(),
            controller: None,
        };
        node.start();
        node
    }

    /// Starts the controller and waits until it responds and knows the health of every server.
    fn start(&mut self) {
        let controller = self.spawn("care");
        self.controller = Some(controller);
        wait::until_true("the controller to know the servers", SOON, || {
            let status = self.get("/status.json");
            !status.is_empty() && !status.contains("\"unknown\"")
        })
        .unwrap_or_else(|error| panic!("{error}\n{}", self.log()));
    }

    fn spawn(&self, name: &str) -> Daemon {
        let args = format!(
            "frontend run --config {} --state-dir {}",
            self.file, self.state
        );
        let mut command = vec![binary()];
        command.extend(args.split(' '));
        self.fixture.worker().spawn(name, &command).unwrap()
    }

    fn stop(&mut self, signal: rustix::process::Signal) {
        let mut controller = self.controller.take().unwrap();
        controller.signal(signal);
        controller.wait().unwrap();
    }

    fn log(&self) -> String {
        self.fixture.worker().log("care")
    }

    fn wait_log(&self, text: &str) {
        wait::until_true(text, SOON, || self.log().contains(text))
            .unwrap_or_else(|error| panic!("{error}\n{}", self.log()));
    }

    /// Runs `etcdha frontend` on the worker and asserts its exit code.
    fn frontend(&self, code: i32, args: &str) -> Output {
        let more = format!("{args} --config {} --state-dir {}", self.file, self.state);
        self.fixture.frontend(code, &more)
    }

    /// Fetches a path from the controller; empty if there is no response.
    fn get(&self, path: &str) -> String {
        let url = format!("{CONTROLLER_URL}{path}");
        let output = self.fixture.worker().run(&["curl", "-s", "-m", "3", &url]);
        output.unwrap().stdout
    }

    /// The masters that answer `count` new connections, sorted.
    fn answers(&self, count: usize) -> Vec<String> {
        let url = format!("https://{VIP}:6443/");
        let answers = (0..count).map(|_| {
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

    fn address(&self, master: &str) -> String {
        self.fixture.host(master).address().to_string()
    }
}

/// The `probe` line of a front end file.
fn probe_line(probe: &str) -> String {
    format!("probe: {{insecure: true{probe}}}\n")
}

/// A little more than the interval of the probes.
const TICK: Duration = Duration::from_millis(1_500);
