//! `etcdha member replace`: what `remove` and `add` do, in the order that keeps the quorum.

use std::time::Duration;

use clap::Args;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::GlobalArgs;
use crate::cli::change::{learn, look_again, receipts};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::undo::receipt_error;
use crate::model::NodeName;
use crate::ops::departures::Departures;
use crate::ops::host_identity;
use crate::ops::member_replace::{Order, order};

use super::add::{self, AddArgs};
use super::common::CommonArgs;
use super::remove::{self, HowArgs, RemoveArgs};

/// Replace a dead member, or move a healthy one to another host
///
/// A dead member is removed, then its host joins again with an empty data directory, or another
/// host in its place. A healthy member stays until the other host votes, so that the cluster
/// tolerates as many failures as before. If the command is interrupted, run it again.
///
/// Example:
///   $ etcdha member replace m2
///   $ etcdha member replace m2 --with m4
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ReplaceArgs {
    /// The member's node in the cluster file
    #[arg(value_name = "NAME")]
    who: NodeName,

    /// Node of the cluster file that takes its place [default: the same one]
    #[arg(long, value_name = "NAME", help_heading = "Behaviour")]
    with: Option<NodeName>,

    /// How long to wait for the new member to start, and for progress while it catches up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    how: HowArgs,
    #[command(flatten)]
    common: CommonArgs,
}

pub(super) fn run(args: &ReplaceArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load(global, &args.common.cluster)?;
    let (who, with) = (&args.who, args.with.as_ref().unwrap_or(&args.who));
    // Before anybody is removed: a slip in the successor's name would leave the cluster a member short.
    let new = add::etcd_member(&spec, with)?;
    let Some(old) = spec.member(who) else {
        let what = format!("{who} is not in the cluster file");
        return Err(CliError::usage(what).fix("name the node as the file does"));
    };
    let view = args.common.look(&spec)?;
    host_identity::demand_running(&spec, [new]).map_err(CliError::refusal)?;
    let state = args.common.state.dir();
    learn(&state).map_err(receipt_error)?;
    let earlier = Departures::read(&spec, &receipts(&state));
    let add = || add(args, with, global, output);
    let remove = |old: &str| remove(args, old, global, output);
    match order(&spec, &view, (old, new), &earlier).map_err(CliError::refusal)? {
        Order::Join => add(),
        Order::CleanThenJoin => {
            let hosts = std::slice::from_ref(who);
            remove::clean_hosts(hosts, with == who, &args.common, global, output)?;
            add()
        }
        Order::JoinThenRemove(old) => {
            let what = format!("{who} is removed");
            then(args, add()?, &what, output, || remove(&old))
        }
        Order::RemoveThenJoin(old) => {
            then(args, remove(&old)?, &format!("{with} joins"), output, add)
        }
    }
}

/// What follows is planned from what is there by then.
fn then(
    args: &ReplaceArgs,
    first: ExitCode,
    what: &str,
    output: &Output,
    next: impl FnOnce() -> Outcome,
) -> Outcome {
    if first != ExitCode::Done {
        return Ok(first);
    }
    output.note(format!("Then {what}, by a plan of its own."));
    if args.common.change.dry_run {
        return Ok(first);
    }
    look_again(&args.common.state.dir());
    next()
}

fn remove(args: &ReplaceArgs, old: &str, global: &GlobalArgs, output: &Output) -> Outcome {
    let remove = RemoveArgs {
        who: old.to_owned(),
        rejoins: args.with.as_ref().is_none_or(|with| *with == args.who),
        how: args.how.clone(),
        common: args.common.clone(),
    };
    remove::run(&remove, global, output)
}

fn add(args: &ReplaceArgs, with: &NodeName, global: &GlobalArgs, output: &Output) -> Outcome {
    let add = AddArgs {
        names: vec![with.clone()],
        max_lag: add::MAX_LAG,
        wait: args.wait,
        // There were as many before.
        allow_two: true,
        replace_certificates: false,
        common: args.common.clone(),
    };
    add::run(&add, global, output)
}
