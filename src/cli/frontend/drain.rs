//! `etcdha frontend drain` and `undrain`.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;

use super::ask_care::AskCareArgs;
use super::plan::document as operation_document;
use super::target::{TargetArgs, named};
use super::told;
use crate::care::report::{CareReport, ServerReport};
use crate::cli::args::{ChangeArgs, GlobalArgs, TimeoutArgs};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Consent, Output, Page, Report, Table, Tone};
use crate::cli::runtime::block_on;
use crate::dataplane::plan::Operation;
use crate::model::{Drains, Frontend, counted};
use crate::ops::RunLock;
use crate::ops::frontend::{
    Answer, Change, apply, change_drains, demand_another, load_drains, meant, reach, servers,
    store_drains,
};

/// Take apiservers out of use on this node, for example before an upgrade
///
/// They get no new connections. Open connections stay until they end or the drain limit is over
/// (60s, or drain: in the front end's file). This lasts until `frontend undrain`, also over
/// restarts and reboots. If no other apiserver answers, a drained one that is ready is still used.
///
/// Examples:
///   $ etcdha frontend drain 10.0.0.11
///   $ etcdha frontend drain 10.0.0.11:6443 --yes
///
/// Exit codes: 0 they are drained, 1 failed, 3 refused, 5 care has not applied it yet
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DrainArgs {
    #[command(flatten)]
    which: WhichArgs,

    /// Drain a server even when no other one answers
    #[arg(long, help_heading = "Behaviour")]
    allow_last: bool,
}

/// Give drained apiservers connections again on this node
///
/// Example:
///   $ etcdha frontend undrain 10.0.0.11 --yes
///
/// Exit codes: 0 they are no longer drained, 1 failed, 3 refused, 5 care has not applied it yet
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct UndrainArgs {
    #[command(flatten)]
    which: WhichArgs,
}

#[derive(Args, Debug)]
struct WhichArgs {
    /// Apiservers, such as 10.0.0.11 or 10.0.0.11:6443
    #[arg(required = true, value_name = "ADDRESS", value_parser = named)]
    address: Vec<(IpAddr, Option<u16>)>,

    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    #[command(flatten)]
    care: AskCareArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// What to do with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    Drain { allow_last: bool },
    Undrain,
}

/// How long care may take to see the list: it looks once a second.
const TAKEN_OVER: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(100);

struct DrainPlan<'a> {
    file: PathBuf,
    changed: &'a [SocketAddr],
    wish: Wish,
    care: bool,
    operations: &'a [Operation],
}

impl Report for DrainPlan<'_> {
    const KIND: &'static str = "FrontendDrainPlan";

    fn document(&self) -> impl Serialize {
        let (drain, undrain) = match self.wish {
            Wish::Drain { .. } => (texts(self.changed), Vec::new()),
            Wish::Undrain => (Vec::new(), texts(self.changed)),
        };
        v1::FrontendDrainPlan {
            file: self.file.display().to_string(),
            drain,
            undrain,
            care: self.care,
            operations: self.operations.iter().map(operation_document).collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        let (verb, preposition) = match self.wish {
            Wish::Drain { .. } => ("drain", "to"),
            Wish::Undrain => ("undrain", "from"),
        };
        let names = texts(self.changed).join(" ");
        page.line(Tone::Strong.paint(&format!("Plan: {verb} {names}")));
        page.blank();
        if self.changed.is_empty() && self.operations.is_empty() {
            page.line("Nothing to do.");
            return;
        }
        let mut table = Table::new(["STEP", "WHAT"]);
        let list = format!(
            "{verb} {names}: {preposition} the list {}",
            self.file.display()
        );
        let care = "care on this node follows the list".to_owned();
        let operations = self.operations.iter().map(ToString::to_string);
        let steps = std::iter::once(list)
            .chain(self.care.then_some(care))
            .chain(operations);
        for (number, step) in (1..).zip(steps) {
            table.row([format!("{number:>2}"), step]);
        }
        page.table(&table);
        page.blank();
    }
}

struct DrainReport<'a> {
    drains: &'a Drains,
    changed: &'a [SocketAddr],
    wish: Wish,
    report: Option<&'a CareReport>,
}

impl DrainReport<'_> {
    fn active(&self, address: SocketAddr) -> Option<u32> {
        self.report.and_then(|it| find(it, address))?.active
    }
}

impl Report for DrainReport<'_> {
    const KIND: &'static str = "FrontendDrains";

    fn document(&self) -> impl Serialize {
        let drained = self.drains.servers().map(|address| v1::FrontendDrained {
            address: address.to_string(),
            active: self.active(address),
        });
        v1::FrontendDrains {
            drained: drained.collect(),
            changed: texts(self.changed),
            care: self.report.is_some(),
        }
    }

    fn page(&self, page: &mut Page) {
        for address in self.changed {
            let left = match self.active(*address) {
                Some(count) => format!("; {} left", counted(count, "connection")),
                None => String::new(),
            };
            page.line(match self.wish {
                Wish::Drain { .. } => format!("{address} gets no new connections{left}."),
                Wish::Undrain => format!("{address} gets connections again."),
            });
        }
        if self.changed.is_empty() {
            page.line("Nothing was changed: it is so already.");
        }
        if matches!(self.wish, Wish::Drain { .. }) {
            if self.report.is_none() {
                page.hint("care does not run here: what is connected stays connected");
            }
            let names = texts(self.changed).join(" ");
            page.hint(format!("Afterwards: etcdha frontend undrain {names}"));
        }
    }
}

pub(super) fn drain(args: &DrainArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let allow_last = args.allow_last;
    run(&args.which, Wish::Drain { allow_last }, global, output)
}

pub(super) fn undrain(args: &UndrainArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    run(&args.which, Wish::Undrain, global, output)
}

fn run(args: &WhichArgs, wish: Wish, global: &GlobalArgs, output: &Output) -> Outcome {
    let frontend = args.target.resolve(global)?.frontend;
    let file = args.care.file();
    // Without a word to the disk where nothing is to be changed.
    let _lock = match args.change.dry_run {
        true => None,
        false => Some(RunLock::take(
            &file.with_extension("lock"),
            "frontend drain",
        )?),
    };
    let mut drains = load_drains(&file).map_err(CliError::from)?;
    let named = addressed(args, wish, &frontend, &drains)?;
    let now = Timestamp::now();
    let changed: Vec<_> = named
        .iter()
        .copied()
        .filter(|address| match wish {
            Wish::Drain { .. } => drains.add(*address, now),
            Wish::Undrain => drains.remove(*address),
        })
        .collect();
    let report = args.care.ask(&frontend)?;
    let answers = answering(args, &frontend, report.as_ref())?;
    if wish == (Wish::Drain { allow_last: false }) {
        demand_another(&frontend, &drains, &changed, &answers).map_err(CliError::refusal)?;
    }
    // Care would take what others change for a fault: it changes the kernel itself.
    let change = match report {
        Some(_) => None,
        None => Some(change_drains(&frontend, &drains, &named, &answers).map_err(told)?),
    };
    let operations = change.as_ref().map_or(&[][..], |it| &it.operations);
    let plan = DrainPlan {
        file: file.clone(),
        changed: &changed,
        wish,
        care: report.is_some(),
        operations,
    };
    if args.change.dry_run || !changed.is_empty() || !operations.is_empty() {
        let question = match wish {
            Wish::Drain { .. } => "Drain?",
            Wish::Undrain => "Undrain?",
        };
        if output.propose(&plan, args.change, question)? == Consent::DryRun {
            return Ok(ExitCode::Done);
        }
    }
    if !changed.is_empty() {
        store_drains(&file, &drains).map_err(CliError::from)?;
    }
    let (report, taken_over) = carry_out(args, &frontend, change, &named, wish)?;
    output.emit(&DrainReport {
        drains: &drains,
        changed: &changed,
        wish,
        report: report.as_ref(),
    })?;
    if taken_over {
        return Ok(ExitCode::Done);
    }
    output.warn("care has not taken the list over: does it read the same --state-dir?");
    Ok(ExitCode::Problems)
}

/// The servers that are meant; one that is only on the list can be taken off it.
fn addressed(
    args: &WhichArgs,
    wish: Wish,
    frontend: &Frontend,
    drains: &Drains,
) -> Result<Vec<SocketAddr>, CliError> {
    let mut known = servers(frontend);
    if wish == Wish::Undrain {
        known.extend(drains.servers());
    }
    let mut all = BTreeSet::new();
    for address in &args.address {
        all.extend(meant(&known, *address).map_err(CliError::refusal)?);
    }
    Ok(all.into_iter().collect())
}

/// The servers that would serve: as care sees it, else those that accept a connection.
fn answering(
    args: &WhichArgs,
    frontend: &Frontend,
    report: Option<&CareReport>,
) -> Result<BTreeSet<SocketAddr>, CliError> {
    if let Some(report) = report {
        let servers = report.services.iter().flat_map(|it| &it.servers);
        let ready = servers.filter(|it| it.health == "ready");
        return Ok(ready.filter_map(|it| it.address.parse().ok()).collect());
    }
    let reached = block_on(reach(frontend, args.timeout.timeout))?;
    let open = reached.iter().filter(|(_, it)| **it == Answer::Open);
    Ok(open.map(|(address, _)| *address).collect())
}

/// Changes the kernel, or waits until care has done it. Returns what care says, and whether it is done.
fn carry_out(
    args: &WhichArgs,
    frontend: &Frontend,
    change: Option<Change>,
    named: &[SocketAddr],
    wish: Wish,
) -> Result<(Option<CareReport>, bool), CliError> {
    if let Some(change) = change {
        apply(change).map_err(told)?;
        return Ok((None, true));
    }
    let began = Instant::now();
    loop {
        let report = args.care.ask(frontend)?;
        let by_hand = wish != Wish::Undrain;
        let done = report.as_ref().is_some_and(|report| {
            let mut servers = named.iter().filter_map(|it| find(report, *it));
            servers.all(|it| it.by_hand == by_hand)
        });
        if done || began.elapsed() > TAKEN_OVER {
            return Ok((report, done));
        }
        std::thread::sleep(LOOK);
    }
}

fn find(report: &CareReport, address: SocketAddr) -> Option<&ServerReport> {
    let mut servers = report.services.iter().flat_map(|it| &it.servers);
    servers.find(|it| it.address.parse() == Ok(address))
}

fn texts(addresses: &[SocketAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}
