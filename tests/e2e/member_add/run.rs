//! An etcdha process whose output is followed line by line, and which a test can kill at any step.

use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use etcdha_testbed::PacedLines;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::Cluster;
use crate::support::TIMEOUT;

/// A running etcdha. It blocks at its next line of output until that line is read.
pub(crate) struct Run {
    child: Child,
    lines: PacedLines,
    seen: Vec<String>,
    timeout: Duration,
}

/// A step's progress, parsed from a line of non-terminal output.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepEvent {
    /// The step has started.
    Started(String),
    /// The step has succeeded.
    Done(String),
}

impl Run {
    /// Starts etcdha.
    pub(super) fn start(cluster: &Cluster, arguments: &[&str]) -> Run {
        Self::of(cluster.etcdha(arguments), TIMEOUT)
    }

    /// Starts a command that may be silent for as long as `timeout`.
    pub(crate) fn of(mut command: Command, timeout: Duration) -> Run {
        let (lines, stderr) = PacedLines::new().unwrap();
        // Without this, there is only a line for each phase.
        command.env("ETCDHA_OUTPUT", "wide");
        command.stdout(Stdio::null()).stderr(stderr);
        let child = command.spawn().unwrap();
        Run {
            child,
            lines,
            seen: Vec::new(),
            timeout,
        }
    }

    /// Returns the next step event, or `None` once the run has ended.
    pub(crate) fn next(&mut self) -> Option<StepEvent> {
        while let Some(line) = self.line() {
            self.seen.push(line.clone());
            if let Some(event) = parse_event(&line) {
                return Some(event);
            }
        }
        None
    }

    fn line(&mut self) -> Option<String> {
        match self.lines.next(self.timeout) {
            Ok(line) => line,
            Err(error) => panic!("{error}; before that:\n{}", self.text()),
        }
    }

    /// Waits for the start (or end, unless `started`) of a step that contains all these words.
    pub(crate) fn wait_for(&mut self, started: bool, words: &[&str]) {
        while let Some(event) = self.next() {
            let (is_start, step) = match &event {
                StepEvent::Started(step) => (true, step),
                StepEvent::Done(step) => (false, step),
            };
            if is_start == started && words.iter().all(|word| step.contains(word)) {
                return;
            }
        }
        panic!("the run ended before {words:?}:\n{}", self.text());
    }

    /// Kills etcdha as a power failure would: within the step whose start was read last, or between
    /// the one whose end was read last and the next.
    pub(crate) fn kill(mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Suspends etcdha while `action` runs: most steps finish faster than a host goes down.
    pub(crate) fn while_suspended<T>(&self, action: impl FnOnce() -> T) -> T {
        kill_process(Pid::from_child(&self.child), Signal::STOP).unwrap();
        let result = action();
        kill_process(Pid::from_child(&self.child), Signal::CONT).unwrap();
        result
    }

    /// Sends SIGTERM, as a service manager does, and returns the exit status and stderr.
    pub(crate) fn terminate(self) -> (ExitStatus, String) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        self.end()
    }

    /// Waits for the process to exit, with a timeout longer than that of any step.
    pub(crate) fn end(mut self) -> (ExitStatus, String) {
        self.timeout = Duration::from_secs(660);
        while self.next().is_some() {}
        let status = self.child.wait().unwrap();
        (status, self.text())
    }

    fn text(&self) -> String {
        self.seen.join("\n")
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads ` 7  add learner https://…  m1 …` and ` 7  add learner https://…  m1: done in 12 ms`. The
/// number is left out: it changes from plan to plan.
fn parse_event(line: &str) -> Option<StepEvent> {
    let (number, rest) = line.trim_start().split_once("  ")?;
    number.parse::<u32>().ok()?;
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some(step) = rest.strip_suffix(" …") {
        return Some(StepEvent::Started(words(step)));
    }
    let (step, _) = rest.split_once(": done in ")?;
    Some(StepEvent::Done(words(step)))
}
