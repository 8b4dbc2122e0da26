//! What care of the front end lets people see and steer: drains, the page, metrics, news of the kernel.

mod drain;
mod listener;
mod page;

use std::time::Duration;

use etcdha_testbed::{Daemon, Output, wait};

use crate::frontend::{SOON, Stage, TLS_SERVER, VIP};
use crate::support::BINARY;

/// Where care of a host listens.
const CARE: &str = "http://127.0.0.1:10269";

/// A worker on which care runs.
struct Cared {
    stage: Stage,
    file: String,
    state: String,
    care: Option<Daemon>,
}

impl Cared {
    fn new(probe: &str) -> Self {
        let stage = Stage::with(TLS_SERVER);
        let file = stage.file("care", [1, 1, 1], &declared(probe));
        let state = stage.bed.scratch().unwrap().join("state");
        let mut cared = Self {
            stage,
            file,
            state: state.display().to_string(),
            care: None,
        };
        cared.start();
        cared
    }

    /// Starts care and waits until it answers and knows every server.
    fn start(&mut self) {
        let care = self.spawn("care");
        self.care = Some(care);
        wait::until_true("care to know the servers", SOON, || {
            let status = self.get("/status.json");
            !status.is_empty() && !status.contains("\"unknown\"")
        })
        .unwrap_or_else(|error| panic!("{error}\n{}", self.log()));
    }

    fn spawn(&self, name: &str) -> Daemon {
        let words = format!(
            "frontend care --config {} --state-dir {}",
            self.file, self.state
        );
        let mut command = vec![BINARY];
        command.extend(words.split(' '));
        self.stage.worker().spawn(name, &command).unwrap()
    }

    fn stop(&mut self, signal: rustix::process::Signal) {
        let mut care = self.care.take().unwrap();
        care.signal(signal);
        care.wait().unwrap();
    }

    fn log(&self) -> String {
        self.stage.worker().log("care")
    }

    fn wait_log(&self, text: &str) {
        wait::until_true(text, SOON, || self.log().contains(text))
            .unwrap_or_else(|error| panic!("{error}\n{}", self.log()));
    }

    /// Runs `etcdha frontend` on the worker and demands an exit code.
    fn front(&self, code: i32, words: &str) -> Output {
        let more = format!("{words} --config {} --state-dir {}", self.file, self.state);
        self.stage.front(code, &more)
    }

    /// A text that care serves; empty where it serves none.
    fn get(&self, path: &str) -> String {
        let url = format!("{CARE}{path}");
        let output = self.stage.worker().run(&["curl", "-s", "-m", "3", &url]);
        output.unwrap().stdout
    }

    /// The masters that answer to `count` new connections, in order of the alphabet.
    fn answers(&self, count: usize) -> Vec<String> {
        let url = format!("https://{VIP}:6443/");
        let answers = (0..count).map(|_| {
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

    fn address(&self, master: &str) -> String {
        self.stage.host(master).address().to_string()
    }
}

/// Lines of a front end's file.
fn declared(probe: &str) -> String {
    format!("probe: {{insecure: true{probe}}}\n")
}

/// A little more than the interval of the probes.
const TICK: Duration = Duration::from_millis(1_500);
