//! Does what the messages advise, until a command has succeeded or `status` is content.
//!
//! Invariant: each remedy is tried once for the same message. When none is left and waiting does
//! not help, the advice has not led out, and the walk fails.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, bail};

use super::advice::{self, Remedy};
use super::command::Outcome;
use super::driver::Walk;
use super::faults::Fault;
use super::hosts::{CA_KEY, NAMES};

/// Refusals that say that the command has no purpose, so that nothing needs to be done.
const POINTLESS: [&str; 6] = [
    "already-member",
    "last-member",
    "member-lives",
    "no-other-voter",
    "no-way-back",
    "quorum-lives",
];

/// Seconds before each repetition of a command whose remedies are used up. Together they outlast
/// elections, and the kubelet's first back-offs.
const PAUSES: [u64; 4] = [1, 5, 15, 40];

/// How deep advised commands may be nested in each other.
const DEPTH: usize = 3;

/// Where a command has led.
pub(super) enum End {
    /// It succeeded, or has no purpose.
    Over,
    /// The operator has undone it after a fault.
    Undone,
    /// The operator has left it unfinished.
    Left,
    /// No remedy has helped against this message.
    Stuck(Outcome),
}

/// What an operator does after an interruption.
#[derive(Clone, Copy)]
enum Reaction {
    Repeat,
    Resume,
    Undo,
    Leave,
}

/// The attempts to get one command through.
#[derive(Default)]
struct Attempts {
    /// The command with the flags that were advised so far.
    line: String,
    /// Each message with a remedy that was tried for it.
    tried: Vec<(String, Remedy)>,
    pauses: usize,
    depth: usize,
}

impl Attempts {
    fn of(line: &str, depth: usize) -> Attempts {
        Attempts {
            line: line.to_owned(),
            depth,
            ..Attempts::default()
        }
    }

    /// Waits before another attempt. False if there have been enough. An advised command gets
    /// fewer, because the message that advised it may name another remedy.
    fn pause(&mut self) -> bool {
        let allowed = if self.depth == 0 { PAUSES.len() } else { 1 };
        if self.pauses == allowed {
            return false;
        }
        thread::sleep(Duration::from_secs(PAUSES[self.pauses]));
        self.pauses += 1;
        true
    }
}

impl Walk<'_> {
    /// Gets the command of a move through, in spite of the fault.
    pub(super) fn carry_out(&mut self, line: &str, fault: Option<Fault>) -> Result<End> {
        match self.pursue(Attempts::of(line, 0), fault)? {
            End::Stuck(last) => bail!(
                "the advice does not lead out: `{line}` ends with {last}\n{}",
                last.message()
            ),
            end => Ok(end),
        }
    }

    fn pursue(&mut self, mut attempts: Attempts, mut fault: Option<Fault>) -> Result<End> {
        let before = self.view.clone();
        let mut resumes = false;
        loop {
            let line = if resumes { "resume" } else { &attempts.line };
            let outcome = self.execute(line, &mut fault)?;
            let was_resumed = line == "resume";
            resumes = false;
            // Goals and advised flags belong to the command that was continued.
            if let ("resume", Some(command)) = (&*attempts.line, outcome.resumed_command()) {
                attempts.line = command;
            }
            // A renewal does all that it can while a host is off.
            let has_missed_host = outcome.code == Some(5)
                && attempts.line.starts_with("certs renew-ca")
                && outcome
                    .text
                    .contains("can't be reached, and keeps its certificates");
            if outcome.is_success() || has_missed_host {
                self.check_goal(&attempts.line, was_resumed, &before, &outcome)?;
                return Ok(End::Over);
            }
            if outcome.refusal().is_some_and(|id| POINTLESS.contains(&id)) {
                return Ok(End::Over);
            }
            if outcome.had_fault && outcome.is_unfinished() {
                self.maybe_change_operator();
                match self.choose_reaction(&attempts.line) {
                    Reaction::Repeat => {}
                    Reaction::Resume => resumes = true,
                    Reaction::Leave => return Ok(End::Left),
                    // What can't be undone is finished.
                    Reaction::Undo if !self.execute("undo", &mut None)?.is_success() => {}
                    Reaction::Undo => return Ok(End::Undone),
                }
            } else if !outcome.had_fault {
                let remedies = advice::of_failure(&outcome);
                if !self.try_remedy(&mut attempts, &outcome, remedies)? && !attempts.pause() {
                    return Ok(End::Stuck(outcome));
                }
            }
        }
    }

    fn choose_reaction(&mut self, line: &str) -> Reaction {
        // Nobody goes home while the cluster is down or half restored.
        let replaces_data = line.contains("restore") || line.contains("recover");
        let may_leave = !replaces_data && self.observe().is_ok();
        self.random.weighted(&[
            (Reaction::Repeat, 2),
            (Reaction::Resume, 3),
            (Reaction::Undo, 2),
            (Reaction::Leave, 2 * usize::from(may_leave)),
        ])
    }

    /// Follows `status` until the cluster is healthy. `fault` is for the first command that it
    /// advises.
    pub(super) fn repair(&mut self, fault: Option<Fault>) -> Result<()> {
        if let End::Stuck(last) = self.follow_status(Attempts::of("status", 0), fault)? {
            let message = last.message().trim();
            bail!("the advice of `status` does not lead out: {last}\n{message}");
        }
        Ok(())
    }

    fn follow_status(&mut self, mut attempts: Attempts, mut fault: Option<Fault>) -> Result<End> {
        loop {
            let before = self.observe().ok();
            let status = self.execute("status", &mut None)?;
            let mut remedies = advice::of_status(&status);
            if status.is_success() {
                if self.check_content_status(before.as_ref())? {
                    return Ok(End::Over);
                }
                remedies = vec![Remedy::CorrectFile];
            } else if before.is_some_and(|it| it.is_healthy() && it.members.len() % 2 == 0)
                && status.code == Some(5)
                && !remedies.iter().any(|it| matches!(it, Remedy::Run(_)))
            {
                // It warns about the even number of voters, which the operator has asked for.
                return Ok(End::Over);
            }
            self.advised_fault = fault.take();
            let has_acted = self.try_remedy(&mut attempts, &status, remedies)?;
            fault = self.advised_fault.take();
            if !has_acted && !attempts.pause() {
                return Ok(End::Stuck(status));
            }
        }
    }

    /// Applies one of the remedies that is possible and was not tried. False if there is none.
    fn try_remedy(
        &mut self,
        attempts: &mut Attempts,
        outcome: &Outcome,
        mut remedies: Vec<Remedy>,
    ) -> Result<bool> {
        // The same message counts as new when the cluster has changed, a run has been ended, or
        // the other operator gets it.
        let is_blocked = outcome.unwrapped().contains("is unfinished");
        let view = self
            .observe()
            .map(|view| format!("{view} {:?}", view.members));
        let situation = format!(
            "{outcome} {is_blocked} {} {:?} {:?}",
            self.operator().name,
            view.ok(),
            self.hosts.away()
        );
        remedies.retain(|remedy| {
            let is_same = |it: &(String, Remedy)| it.0 == situation && it.1 == *remedy;
            !attempts.tried.iter().any(is_same) && self.is_possible(remedy, attempts)
        });
        // What is done by hand comes before the commands that a message names, and a flag that
        // accepts a risk before a change of members that avoids it.
        let first = remedies.iter().find(|it| matches!(it, Remedy::StopEtcd(_)));
        let first = first.or(remedies.iter().find(|it| matches!(it, Remedy::AddFlags(_))));
        let Some(remedy) = first.cloned().or_else(|| self.random.pick(&remedies)) else {
            return Ok(false);
        };
        self.transcript.event(format!("  advice: {remedy:?}"));
        attempts.tried.push((situation, remedy.clone()));
        self.apply(remedy, attempts)?;
        Ok(true)
    }

    fn is_possible(&self, remedy: &Remedy, attempts: &Attempts) -> bool {
        let is_up = |name| self.hosts.up().contains(name);
        match remedy {
            Remedy::CorrectFile => self.operator().file() != self.correct_file(&NAMES),
            Remedy::AddFlags(_) if ["resume", "undo"].contains(&attempts.line.as_str()) => false,
            Remedy::AddFlags(flags) => !attempts.line.contains(flags),
            Remedy::LeaveNobodyOut => attempts.line.contains("--without"),
            Remedy::Run(line) => {
                attempts.depth < DEPTH && *line != attempts.line && self.complete(line).is_some()
            }
            Remedy::StopEtcd(name) => is_up(name) && self.hosts.has_manifest(name),
            Remedy::MoveDataAway(name) | Remedy::MoveCaAway(name) => is_up(name),
            Remedy::FreeSpace => true,
            Remedy::AskStatus => attempts.depth == 0 && attempts.line != "status",
            Remedy::StartHosts => !self.hosts.away().is_empty(),
        }
    }

    fn apply(&mut self, remedy: Remedy, attempts: &mut Attempts) -> Result<()> {
        match remedy {
            Remedy::CorrectFile => self.write_file(&self.correct_file(&NAMES)),
            Remedy::AddFlags(flags) => {
                if flags.starts_with("--bump-revision") {
                    attempts.line = without_flag(&attempts.line, "--bump-revision", 3);
                }
                attempts.line = format!("{} {flags}", attempts.line);
            }
            Remedy::LeaveNobodyOut => attempts.line = without_flag(&attempts.line, "--without", 2),
            Remedy::Run(line) => {
                let nested = Attempts::of(&self.complete(&line).unwrap(), attempts.depth + 1);
                let fault = self.advised_fault.take();
                // Whether it has helped shows when the outer command is repeated. If the operator
                // has given it up after a fault, it does not count as tried.
                if matches!(self.pursue(nested, fault)?, End::Undone | End::Left) {
                    attempts.tried.pop();
                }
            }
            Remedy::AskStatus => {
                self.follow_status(Attempts::of("status", attempts.depth + 1), None)?;
            }
            Remedy::StopEtcd(name) => self.hosts.remove_manifest(name),
            Remedy::MoveDataAway(name) => self.hosts.remove_data(name),
            Remedy::MoveCaAway(name) => {
                fs::remove_file(self.hosts.get(name).path(CA_KEY).with_extension("crt"))?;
            }
            Remedy::FreeSpace => {
                for name in self.hosts.up() {
                    self.hosts.free_space(name);
                }
            }
            Remedy::StartHosts => self.bring_back(&self.hosts.away()),
        }
        Ok(())
    }

    /// Adds the arguments that a message leaves to the reader, if there are any to add.
    fn complete(&self, line: &str) -> Option<String> {
        let argument = match line {
            "recover" => "rescued.db".to_owned(),
            "restore" => self.clients.snapshots().pop()?,
            "member add" => (*self.view.non_members().first()?).to_owned(),
            "member remove" | "member replace" | "member promote" => {
                let mut members = self.view.members.keys();
                (*members.find(|name| !self.view.serving.contains(name))?).to_owned()
            }
            _ => return Some(line.to_owned()),
        };
        Some(format!("{line} {argument}"))
    }
}

/// Removes every occurrence of a flag, with the words that belong to it: `length` in all.
fn without_flag(line: &str, flag: &str, length: usize) -> String {
    let mut words: Vec<_> = line.split(' ').collect();
    while let Some(start) = words.iter().position(|word| *word == flag) {
        words.drain(start..start + length);
    }
    words.join(" ")
}
