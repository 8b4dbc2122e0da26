//! `etcdha doctor --fix`: runs the advised commands, one cause at a time.
//!
//! It plans nothing itself. Each repair is an ordinary command, with its own plan, question and receipt.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use clap::parser::ValueSource;
use etcdha_inventory::Inventory;
use etcdha_planner::examine::doctor::{Examination, Repair};
use etcdha_planner::findings::FindingId;
use etcdha_planner::request::WorkflowRequest;
use etcdha_planner::{Command, Request};
use etcdha_workflow::Cluster;
use etcdha_workflow::hosts::applied;

use super::DoctorArgs;
use crate::cli::apiserver::parse_wait;
use crate::cli::change::StateArgs;
use crate::cli::cluster_source::WithoutEdits;
use crate::cli::command;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, Style, sanitize};
use crate::cli::session::Session;

/// The pause between two examinations of a cluster that is coming up.
const INTERVAL: Duration = Duration::from_secs(2);

/// A pod that has failed is tried again within this time, so a failure that lasts longer is real.
const PASSING: Duration = Duration::from_secs(25);

/// The flags of `doctor` that its repairs get too, if they have them.
const PASSED_ON: [&str; 15] = [
    "accept-new",
    "cacert",
    "cert",
    "color",
    "config",
    "endpoints",
    "key",
    "kubeconfig",
    "member-root",
    "quiet",
    "ssh-timeout",
    "state-dir",
    "timeout",
    "user",
    "wait",
];

#[derive(Args, Debug)]
#[command(next_help_heading = "Repair")]
pub(super) struct FixArgs {
    /// Repair what needs no person, and look again after each repair
    #[arg(long, conflicts_with = "from")]
    fix: bool,

    /// With --fix, apply each plan without asking
    #[arg(short, long)]
    yes: bool,

    /// With --fix, print the first plan and stop
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// The backup to take files from that no host has any more [default: backup: in the cluster file]
    #[arg(long, value_name = "LOCATION")]
    backup: Option<String>,

    /// The private key that opens the backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,

    /// How long to wait after a repair until the cluster works
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = parse_wait)]
    wait: Duration,

    #[command(flatten)]
    state: StateArgs,
}

impl FixArgs {
    pub(super) fn is_asked_for(&self) -> bool {
        self.fix
    }

    fn backup_location(&self, inventory: &Inventory) -> Option<String> {
        let declared = inventory.declared.as_ref()?.backup.as_ref();
        self.backup
            .clone()
            .or_else(|| Some(declared?.location.join("").to_string()))
    }

    /// Returns the command line of an advised command, with the backup that the operator has named.
    fn arguments(&self, command: &Command, inventory: &Inventory) -> Vec<OsString> {
        if let Request::Workflow(WorkflowRequest::RestoreFiles(_)) = command.request
            && let Some((location, identity)) =
                self.backup_location(inventory).zip(self.identity.as_ref())
        {
            let words = ["restore", &location, "--files-only", "--identity"].map(OsString::from);
            return words.into_iter().chain([identity.into()]).collect();
        }
        command
            .arguments()
            .into_iter()
            .map(OsString::from)
            .collect()
    }
}

/// What identifies a repair, so that it is tried only once.
type Attempt = (FindingId, Option<String>, Vec<Command>);

fn attempt_of(repair: &Repair<'_>) -> Attempt {
    (
        repair.cause.id,
        repair.cause.node.clone(),
        repair.commands.clone(),
    )
}

/// Repairs towards the cluster file that was last applied. Returns the last inventory, which has the
/// operator's own file.
pub(super) fn run(
    args: &DoctorArgs,
    inventory: Inventory,
    session: &Session,
    output: &Output,
) -> Outcome<Inventory> {
    let Some(declared) = &inventory.declared else {
        return repair(args, inventory, session, output);
    };
    let without_edits = WithoutEdits {
        applied: applied::read(&Cluster::new(declared.clone(), session.hosts())),
        left_out: args
            .examine
            .examine(&inventory)?
            .hosts_outside_the_cluster(&inventory),
    };
    let mut target = declared.clone();
    without_edits.put_into(&mut target);
    let has_edits = target != *declared;
    let mut repairs = session.again();
    repairs.without_edits = Some(Arc::new(without_edits));
    if !has_edits {
        return repair(args, inventory, &repairs, output);
    }
    tracing::info!("the cluster file has changes that were not applied; repairs leave them out");
    repair(
        args,
        args.examine.collect(&repairs, false)?,
        &repairs,
        output,
    )?;
    args.examine.collect(&session.again(), false)
}

/// Repairs until nothing urgent is left or nothing improves, and returns the last inventory.
fn repair(
    args: &DoctorArgs,
    mut inventory: Inventory,
    session: &Session,
    output: &Output,
) -> Outcome<Inventory> {
    let has_backup = args.fix.identity.is_some() && args.fix.backup_location(&inventory).is_some();
    let mut tried: Vec<Attempt> = Vec::new();
    let mut last_change: Option<Instant> = None;
    let start = Instant::now();
    loop {
        let found = args.examine.examine(&inventory)?;
        let mut repairs = found.repairs(&inventory, has_backup).into_iter();
        let is_recent = last_change.is_some_and(|at| at.elapsed() < PASSING);
        let next = repairs
            .find(|it| !(tried.contains(&attempt_of(it)) || (is_recent && it.may_be_passing())));
        match next {
            Some(repair) => {
                tried.push(attempt_of(&repair));
                let has_changed = carry_out(&args.fix, &repair, &inventory, session, output)?;
                if args.fix.dry_run {
                    return Ok(inventory);
                }
                if has_changed {
                    last_change = Some(Instant::now());
                }
            }
            None if found.may_be_settling()
                && last_change.is_some_and(|at| at.elapsed() < args.fix.wait) =>
            {
                std::thread::sleep(INTERVAL);
            }
            None if found.may_be_explained_soon() && start.elapsed() < PASSING => {
                std::thread::sleep(INTERVAL);
            }
            None => {
                report_rest(&found, &inventory, &tried, output);
                return Ok(inventory);
            }
        }
        if etcdha_host::interrupt::is_requested() {
            return Err(CliError::interrupted());
        }
        inventory = args.examine.collect(&session.again(), false)?;
    }
}

/// Names the advised commands that were not run, each with the reason.
fn report_rest(found: &Examination, inventory: &Inventory, tried: &[Attempt], output: &Output) {
    let withheld = found.withheld_repairs(inventory);
    let withheld = withheld.iter();
    let mut left = Vec::from_iter(
        withheld.flat_map(|(repair, why)| repair.commands.iter().map(move |it| (it, *why))),
    );
    left.extend(found.costly_commands());
    let mut named = Vec::from_iter(tried.iter().flat_map(|(_, _, commands)| commands));
    for (command, why) in left {
        if !named.contains(&command) {
            named.push(command);
            let line = format!("This is left to you, because {why}: {command}");
            output.note(sanitize(&line));
        }
    }
    if !found.is_healthy() {
        output.note("What is left needs a person.\n");
    }
}

/// Runs the commands of a repair. Returns false if the first was refused, so that nothing has changed.
fn carry_out(
    args: &FixArgs,
    repair: &Repair<'_>,
    inventory: &Inventory,
    session: &Session,
    output: &Output,
) -> Outcome<bool> {
    let nested = output.nested();
    output.note(format!(
        "{} {}",
        Style::Strong.paint("Repairing:"),
        sanitize(&repair.cause.message)
    ));
    for (index, command) in repair.commands.iter().enumerate() {
        let mut arguments = args.arguments(command, inventory);
        let shown = Vec::from_iter(arguments.iter().map(etcdha_model::shell_word));
        output.note(format!("$ etcdha {}", sanitize(&shown.join(" "))));
        // The second plan depends on what the first one changes.
        if args.dry_run && index > 0 {
            continue;
        }
        arguments.extend(flags_for(&arguments));
        arguments.extend(args.yes.then(|| "--yes".into()));
        arguments.extend(args.dry_run.then(|| "--dry-run".into()));
        let line = command::parse([OsString::from("etcdha")].into_iter().chain(arguments));
        let line = line.map_err(|_| CliError::failed(format!("run {command}")))?;
        let result = command::run_as_repair(line, session, &nested);
        output.note("");
        match result {
            Ok(_) => {}
            Err(error) if error.is_refused_before_any_change() => {
                output.error(&error);
                return Ok(index > 0);
            }
            Err(error) if matches!(error.exit_code(), ExitCode::Failed | ExitCode::Partial) => {
                output.error(&error);
                return Ok(true);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns those flags of this run's command line that say how to reach the cluster, as far as the
/// command with these arguments takes them. Variables reach it by themselves.
fn flags_for(arguments: &[OsString]) -> Vec<OsString> {
    let mut tree = command::tree();
    tree.build();
    let matches = tree
        .clone()
        .try_get_matches_from(std::env::args_os())
        .unwrap_or_default();
    let (Some(own), Some(matches)) = (
        tree.find_subcommand("doctor"),
        matches.subcommand_matches("doctor"),
    ) else {
        return Vec::new();
    };
    let mut target = &tree;
    for word in arguments {
        match target.find_subcommand(word) {
            Some(child) => target = child,
            None => break,
        }
    }
    let mut flags = Vec::new();
    for arg in own.get_arguments() {
        let id = arg.get_id().as_str();
        let Some(long) = arg.get_long().filter(|long| PASSED_ON.contains(long)) else {
            continue;
        };
        let is_taken = target.get_arguments().any(|it| it.get_long() == Some(long));
        if !is_taken || matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        if !arg.get_action().takes_values() {
            flags.push(format!("--{long}").into());
            continue;
        }
        for value in matches.get_raw(id).into_iter().flatten() {
            flags.extend([format!("--{long}").into(), value.to_owned()]);
        }
    }
    flags
}
