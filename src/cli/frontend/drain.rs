//! `etcdha frontend drain` and `undrain`.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use etcdha_balancer::controller::report::{ControllerReport, ServerReport};
use etcdha_balancer::dataplane::plan::Operation;
use etcdha_host::lock::RunLock;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{Drains, Frontend, NodeName, counted};
use etcdha_workflow::frontend::local::{
    KernelChange, apply, ensure_server_remains, load_drains, matching_servers, plan_drains,
    probe_servers, servers, store_drains,
};
use jiff::Timestamp;
use serde::Serialize;

use super::controller_client::ControllerClientArgs;
use super::frontend_error;
use super::plan::document as operation_document;
use super::target::{TargetArgs, parse_optional_port};
use crate::cli::args::{ChangeArgs, TimeoutArgs};
use crate::cli::cluster_source::{known_node, load_optional_offline};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Consent, Output, Page, Report, Style, Table};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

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
/// Exit codes: 0 they are drained, 1 failed, 3 refused, 5 the controller has not applied it yet
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DrainArgs {
    #[command(flatten)]
    which: SelectionArgs,

    /// Drain a server even when no other one answers
    #[arg(long, help_heading = "Behaviour")]
    allow_last: bool,
}

/// Give drained apiservers connections again on this node
///
/// Example:
///   $ etcdha frontend undrain 10.0.0.11 --yes
///
/// Exit codes: 0 they are no longer drained, 1 failed, 3 refused, 5 the controller has not applied
/// it yet
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct UndrainArgs {
    #[command(flatten)]
    which: SelectionArgs,
}

#[derive(Args, Debug)]
struct SelectionArgs {
    /// Apiservers, as nodes of the cluster file or as addresses, such as m1 or 10.0.0.11:6443
    #[arg(required = true, value_name = "NODE", value_parser = parse_apiserver)]
    address: Vec<Apiserver>,

    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    #[command(flatten)]
    care: ControllerClientArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Clone, Debug)]
enum Apiserver {
    At((IpAddr, Option<u16>)),
    On(NodeName),
}

fn parse_apiserver(text: &str) -> Result<Apiserver, String> {
    parse_optional_port(text).map(Apiserver::At).or_else(|why| {
        let name = text
            .parse()
            .ok()
            .filter(|_| text.contains(char::is_alphabetic));
        name.map(Apiserver::On).ok_or(why)
    })
}

impl Apiserver {
    fn address(&self, session: &Session) -> Result<(IpAddr, Option<u16>), CliError> {
        match self {
            Self::At(address) => Ok(*address),
            Self::On(name) => {
                // --config may name the front end's own file, which has no names.
                let spec = load_optional_offline(session)
                    .ok()
                    .flatten()
                    .ok_or_else(|| {
                        CliError::usage(format!(
                            "no cluster file on this host says where {name} is"
                        ))
                        .fix(format!(
                            "give its address instead; {} lists them",
                            FrontEndRequest::Status
                        ))
                    })?;
                Ok((known_node(name, &spec)?.address, None))
            }
        }
    }
}

/// Whether to drain or undrain the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DrainAction {
    Drain { allow_last: bool },
    Undrain,
}

/// How long the controller may take to load the list.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(30);

struct DrainPlan<'a> {
    file: PathBuf,
    changed: &'a [SocketAddr],
    action: DrainAction,
    care: bool,
    operations: &'a [Operation],
}

impl Report for DrainPlan<'_> {
    const KIND: &'static str = "FrontendDrainPlan";

    fn document(&self) -> impl Serialize {
        let (drain, undrain) = match self.action {
            DrainAction::Drain { .. } => (texts(self.changed), Vec::new()),
            DrainAction::Undrain => (Vec::new(), texts(self.changed)),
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
        let (verb, preposition) = match self.action {
            DrainAction::Drain { .. } => ("drain", "to"),
            DrainAction::Undrain => ("undrain", "from"),
        };
        let names = texts(self.changed).join(" ");
        page.line(Style::Strong.paint(&format!("Plan: {verb} {names}")));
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
        let care = "the controller on this node applies the list".to_owned();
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
    action: DrainAction,
    report: Option<&'a ControllerReport>,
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
            page.line(match self.action {
                DrainAction::Drain { .. } => format!("{address} gets no new connections{left}."),
                DrainAction::Undrain => format!("{address} gets connections again."),
            });
        }
        if self.changed.is_empty() {
            page.line("Nothing was changed: they are already in that state.");
        }
        if matches!(self.action, DrainAction::Drain { .. }) {
            if self.report.is_none() {
                page.hint("the controller is not running here: open connections stay open");
            }
            let names = texts(self.changed);
            page.hint(format!("Afterwards: {}", FrontEndRequest::Undrain(names)));
        }
    }
}

pub(super) fn drain(args: &DrainArgs, session: &Session, output: &Output) -> Outcome {
    let allow_last = args.allow_last;
    run(
        &args.which,
        DrainAction::Drain { allow_last },
        session,
        output,
    )
}

pub(super) fn undrain(args: &UndrainArgs, session: &Session, output: &Output) -> Outcome {
    run(&args.which, DrainAction::Undrain, session, output)
}

fn run(args: &SelectionArgs, action: DrainAction, session: &Session, output: &Output) -> Outcome {
    let frontend = args.target.resolve(session)?.frontend;
    let file = args.care.file();
    // A dry run writes nothing to disk, not even the lock file.
    let _lock = if args.change.dry_run {
        None
    } else {
        Some(RunLock::take(
            file.with_extension("lock"),
            "frontend drain",
        )?)
    };
    let mut drains = load_drains(&file).map_err(CliError::from)?;
    let named = resolve_servers(args, action, &frontend, &drains, session)?;
    let now = Timestamp::now();
    let changed: Vec<_> = named
        .iter()
        .copied()
        .filter(|address| match action {
            DrainAction::Drain { .. } => drains.add(*address, now),
            DrainAction::Undrain => drains.remove(*address),
        })
        .collect();
    let report = args.care.query(&frontend)?;
    let answers = usable_servers(args, &frontend, report.as_ref())?;
    if action == (DrainAction::Drain { allow_last: false }) {
        ensure_server_remains(&frontend, &drains, &changed, &answers).map_err(CliError::refusal)?;
    }
    // A running controller would treat our change as drift, so it updates the kernel itself.
    let change = match report {
        Some(_) => None,
        None => Some(plan_drains(&frontend, &drains, &named, &answers).map_err(frontend_error)?),
    };
    let operations = change.as_ref().map_or(&[][..], |it| &it.operations);
    let plan = DrainPlan {
        file: file.clone(),
        changed: &changed,
        action,
        care: report.is_some(),
        operations,
    };
    let has_work = !changed.is_empty() || !operations.is_empty();
    if has_work {
        output.found_work(args.change);
    }
    if args.change.dry_run || has_work {
        let question = match action {
            DrainAction::Drain { .. } => "Drain?",
            DrainAction::Undrain => "Undrain?",
        };
        if output.propose(&plan, args.change, question)? == Consent::DryRun {
            return Ok(ExitCode::Done);
        }
    }
    if !changed.is_empty() {
        store_drains(&file, &drains).map_err(CliError::from)?;
    }
    let (report, is_applied) = apply_and_wait(args, &frontend, change, &named, action)?;
    output.emit(&DrainReport {
        drains: &drains,
        changed: &changed,
        action,
        report: report.as_ref(),
    })?;
    if is_applied {
        return Ok(ExitCode::Done);
    }
    output.warn("the controller has not loaded the list: does it read the same --state-dir?");
    Ok(ExitCode::Problems)
}

/// Resolves the given addresses to servers. `undrain` also accepts one that is only on the list.
fn resolve_servers(
    args: &SelectionArgs,
    action: DrainAction,
    frontend: &Frontend,
    drains: &Drains,
    session: &Session,
) -> Result<Vec<SocketAddr>, CliError> {
    let mut known = servers(frontend);
    if action == DrainAction::Undrain {
        known.extend(drains.servers());
    }
    let mut all = BTreeSet::new();
    for address in &args.address {
        all.extend(matching_servers(&known, address.address(session)?).map_err(CliError::refusal)?);
    }
    Ok(all.into_iter().collect())
}

/// Returns the usable servers: ready according to the controller, or else accepting connections.
fn usable_servers(
    args: &SelectionArgs,
    frontend: &Frontend,
    report: Option<&ControllerReport>,
) -> Result<BTreeSet<SocketAddr>, CliError> {
    if let Some(report) = report {
        let servers = report.services.iter().flat_map(|it| &it.servers);
        let ready = servers.filter(|it| it.health == "ready");
        return Ok(ready.filter_map(|it| it.address.parse().ok()).collect());
    }
    let reached = block_on(probe_servers(frontend, args.timeout.timeout))?;
    let open = reached
        .iter()
        .filter(|(_, it)| **it == TcpProbeResult::Open);
    Ok(open.map(|(address, _)| *address).collect())
}

/// Updates the kernel, or waits for the controller to do so. Returns the controller's report, and
/// whether the change took effect.
fn apply_and_wait(
    args: &SelectionArgs,
    frontend: &Frontend,
    change: Option<KernelChange>,
    named: &[SocketAddr],
    action: DrainAction,
) -> Result<(Option<ControllerReport>, bool), CliError> {
    if let Some(change) = change {
        apply(change).map_err(frontend_error)?;
        return Ok((None, true));
    }
    let began = Instant::now();
    loop {
        let report = args.care.query(frontend)?;
        let is_drained = action != DrainAction::Undrain;
        let done = report.as_ref().is_some_and(|report| {
            let mut servers = named.iter().filter_map(|it| find(report, *it));
            servers.all(|it| it.by_hand == is_drained)
        });
        if done || began.elapsed() > APPLY_TIMEOUT {
            return Ok((report, done));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn find(report: &ControllerReport, address: SocketAddr) -> Option<&ServerReport> {
    let mut servers = report.services.iter().flat_map(|it| &it.servers);
    servers.find(|it| it.address.parse() == Ok(address))
}

fn texts(addresses: &[SocketAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}
