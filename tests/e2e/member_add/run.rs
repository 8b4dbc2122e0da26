//! A run of etcdha that is watched line by line, and ended from outside if a test wishes so.

use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use etcdha_testbed::PacedLines;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::Cluster;
use crate::support::PATIENCE;

/// A running etcdha. It gets no further than to its next line while nobody reads that.
pub(crate) struct Run {
    child: Child,
    lines: PacedLines,
    seen: Vec<String>,
    patience: Duration,
}

/// What a line of a run without a terminal says about a step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mark {
    /// It begins.
    Started(String),
    /// It has ended well.
    Done(String),
}

impl Run {
    /// Starts etcdha.
    pub(super) fn start(cluster: &Cluster, arguments: &[&str]) -> Run {
        Self::of(cluster.etcdha(arguments), PATIENCE)
    }

    /// Starts a command that may be silent for as long as `patience`.
    pub(crate) fn of(mut command: Command, patience: Duration) -> Run {
        let (lines, stderr) = PacedLines::new().unwrap();
        command.stdout(Stdio::null()).stderr(stderr);
        let child = command.spawn().unwrap();
        Run {
            child,
            lines,
            seen: Vec::new(),
            patience,
        }
    }

    /// The next step's mark; none once the run has ended.
    pub(crate) fn next(&mut self) -> Option<Mark> {
        while let Some(line) = self.line() {
            self.seen.push(line.clone());
            if let Some(mark) = mark(&line) {
                return Some(mark);
            }
        }
        None
    }

    fn line(&mut self) -> Option<String> {
        match self.lines.next(self.patience) {
            Ok(line) => line,
            Err(error) => panic!("{error}; before that:\n{}", self.text()),
        }
    }

    /// Waits for a mark whose step contains all these words.
    pub(crate) fn wait_for(&mut self, started: bool, words: &[&str]) {
        while let Some(mark) = self.next() {
            let (is_start, step) = match &mark {
                Mark::Started(step) => (true, step),
                Mark::Done(step) => (false, step),
            };
            if is_start == started && words.iter().all(|word| step.contains(word)) {
                return;
            }
        }
        panic!("the run ended before {words:?}:\n{}", self.text());
    }

    /// Kills etcdha as a power failure would: within the step whose beginning was read last, or between the
    /// one whose end was read last and the next.
    pub(crate) fn kill(mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Holds etcdha where it is while something happens: most steps are over sooner than a host is down.
    pub(crate) fn held<T>(&self, meanwhile: impl FnOnce() -> T) -> T {
        kill_process(Pid::from_child(&self.child), Signal::STOP).unwrap();
        let happened = meanwhile();
        kill_process(Pid::from_child(&self.child), Signal::CONT).unwrap();
        happened
    }

    /// Asks etcdha to end, as Ctrl-C and a service manager do, and returns how it did.
    pub(crate) fn terminate(self) -> (ExitStatus, String) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        self.end()
    }

    /// Waits for the end, for longer than any step waits by itself.
    pub(crate) fn end(mut self) -> (ExitStatus, String) {
        self.patience = Duration::from_secs(660);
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
fn mark(line: &str) -> Option<Mark> {
    let (number, rest) = line.trim_start().split_once("  ")?;
    number.parse::<u32>().ok()?;
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some(step) = rest.strip_suffix(" …") {
        return Some(Mark::Started(words(step)));
    }
    let (step, _) = rest.split_once(": done in ")?;
    Some(Mark::Done(words(step)))
}
