//! Runs one command as the present operator, and checks what holds for every run.
//!
//! Invariant: a run neither hangs nor panics, one that exits with 1, 2 or 3 leaves the member
//! list as it was, and a refused one has run no step (`docs/reference/exit-codes.md`).

use std::fmt;

use anyhow::{Result, ensure};
use regex::Regex;

use super::driver::Walk;
use super::faults::Fault;
use crate::member_add::run::Run;
use crate::support::TIMEOUT;

/// More commands than this in one move mean that the advice leads in a circle.
const COMMANDS_PER_MOVE: usize = 60;

/// How a run ended.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// `None` if it was killed.
    pub(super) code: Option<i32>,
    /// Its stderr, then its stdout.
    pub(super) text: String,
    /// Whether a fault was injected into it.
    pub(super) had_fault: bool,
}

impl Outcome {
    pub(super) fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// True if it stopped halfway, and not because a later plan was refused.
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.code, None | Some(4 | 130)) && self.refusal().is_none()
    }

    /// The id of its refusal.
    pub(super) fn refusal(&self) -> Option<&str> {
        let (_, rest) = self.text.rsplit_once("refused [")?;
        Some(rest.split_once(']')?.0)
    }

    /// Its error from the first line on, or all the output if there is none.
    pub(super) fn message(&self) -> &str {
        let start = Regex::new(r"(?m)^(error:|refused \[)").unwrap();
        let start = start.find(&self.text);
        &self.text[start.map_or(0, |found| found.start())..]
    }

    /// The command that `resume` has continued, as a move spells it: without the flags that belong
    /// to an operator, and with the one that names its goal first.
    pub(super) fn resumed_command(&self) -> Option<String> {
        const OWN: [&str; 6] = [
            "--yes",
            "--scratch",
            "--etcd-binary",
            "--state-dir",
            "--config",
            "--wait",
        ];
        const GOALS: [&str; 3] = ["--with=", "--to=", "--address="];
        let mut lines = self.text.lines().filter(|it| it.contains(" --yes"));
        let line = lines.find_map(|it| it.strip_prefix("etcdha "))?;
        let (mut flags, words): (Vec<_>, Vec<_>) =
            line.split(' ').partition(|word| word.starts_with("--"));
        flags.retain(|flag| !OWN.iter().any(|own| flag.starts_with(own)));
        flags.sort_by_key(|flag| !GOALS.iter().any(|goal| flag.starts_with(goal)));
        Some([words, flags].concat().join(" ").replace('=', " "))
    }

    /// The output without the line breaks of wrapped text.
    pub(super) fn unwrapped(&self) -> String {
        self.text.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.code, self.refusal()) {
            (None, _) => write!(f, "killed"),
            (Some(code), None) => write!(f, "exit {code}"),
            (Some(code), Some(id)) => write!(f, "exit {code} [{id}]"),
        }
    }
}

impl Walk<'_> {
    /// Runs `etcdha LINE`, with `--yes` if it asks. If the run reaches the step of `fault`, that is
    /// taken and injected.
    pub(super) fn execute(&mut self, line: &str, fault: &mut Option<Fault>) -> Result<Outcome> {
        self.commands += 1;
        ensure!(
            self.commands <= COMMANDS_PER_MOVE,
            "the advice leads in a circle: {COMMANDS_PER_MOVE} commands in one move"
        );
        let is_change = line != "status" && !line.starts_with("snapshot save");
        let mut words: Vec<_> = line.split(' ').collect();
        words.extend(is_change.then_some("--yes"));
        // The stand-in for the kubelet runs its pods itself, so no host has containerd.
        words.extend((line == "status").then_some("--ignore=N014"));
        let before = is_change.then(|| self.observe().ok()).flatten();
        let (who, transcript) = (self.operator().name, self.transcript);
        transcript.detail(format!("{who}$ etcdha {}", words.join(" ")));

        // `Run` panics if the command is silent for longer than any of its steps may wait.
        let run = Run::of(self.operator().etcdha(self.hosts, &words), TIMEOUT * 2);
        let mut outcome = self.run_to_end(run, fault);
        outcome.text = format!("{}\n{}", outcome.text, self.operator().stdout());
        transcript.detail(format!("output:\n{}", outcome.text));
        transcript.event(format!("  {who}$ etcdha {line}: {outcome}"));
        self.clients.note_accepted_loss(line, &outcome);

        let is_documented = matches!(outcome.code, None | Some(0..=5 | 130));
        ensure!(is_documented, "`{line}` crashed:\n{}", outcome.message());
        let finished_step = Regex::new(r"(?m)^ *[0-9]+  .*: done in ").unwrap();
        ensure!(
            outcome.code != Some(3) || !finished_step.is_match(&outcome.text),
            "`{line}` says that nothing was changed, but it has run steps\n{}",
            outcome.text.trim()
        );
        if outcome.had_fault || is_change && !matches!(outcome.code, Some(0 | 2 | 3)) {
            self.wait_for_members();
        }
        if let (Some(before), Some(1..=3)) = (before, outcome.code)
            && let Ok(after) = self.observe()
            // Without the real cluster's quorum, a second cluster is all that can be seen.
            && !after.serving.iter().any(|it| before.strays.contains(it))
            && !before.serving.iter().any(|it| after.strays.contains(it))
        {
            ensure!(
                before.members == after.members,
                "`{line}` ended with {outcome}, but has changed the members\n\
                 before: {:x?}\nafter: {:x?}",
                before.members,
                after.members
            );
        }
        Ok(outcome)
    }
}
