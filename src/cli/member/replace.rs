//! `etcdha member replace`: runs `remove` and `add` in the order that preserves the quorum.

use std::time::Duration;

use clap::Args;
use etcdha_model::NodeName;
use etcdha_workflow::cluster::second_cluster;
use etcdha_workflow::member::pending_removals::PendingRemovals;
use etcdha_workflow::member::replace::{ReplaceStrategy, choose_strategy};
use etcdha_workflow::{member, node};

use super::add::{self, AddArgs};
use super::common::{CommonArgs, ExistingArgs};
use super::remove::{self, RemovalFlags, RemoveArgs};
use crate::cli::apiserver::parse_wait;
use crate::cli::change::{backups, fetch_remote_receipts, receipts, reset_baseline};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

/// Replace a dead member, or move a healthy one to another host
///
/// A dead member is removed, then its host joins again with an empty data directory, or another
/// host in its place. A healthy member stays until the other host votes, so that the cluster
/// tolerates as many failures as before. A member that has bootstrapped a second cluster on an
/// empty disk is stopped first. If the command is interrupted, run it again.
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
    how: RemovalFlags,
    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    common: CommonArgs,
}

pub(super) fn run(args: &ReplaceArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let (who, with) = (&args.who, args.with.as_ref().unwrap_or(&args.who));
    // Check before removing: a typo in the successor's name would leave the cluster a member short.
    let new = add::etcd_member(&spec, with)?;
    let Some(old) = spec.member(who) else {
        let what = format!("{who} is not in the cluster file");
        return Err(CliError::usage(what).fix("name the node as the file does"));
    };
    let state = args.common.state.dir();
    fetch_remote_receipts(&spec.hosts, &state).map_err(receipt_error)?;
    let earlier = PendingRemovals::read(&spec, &receipts(&state));
    let access = etcd::access(&args.common.etcd, Some(&spec))?;
    let view = block_on(second_cluster::observe(&spec, &access, &earlier))?;
    let view = view.map_err(|error| etcd::cluster_error(&error))?;
    node::identity::ensure_running(&spec, [new]).map_err(CliError::refusal)?;
    let mut staying = member::config::observe(&spec, &view, &backups(&state));
    staying.retain(|config| config.node != *who);
    member::config::ensure_no_lint_errors(&staying, &args.existing.lint.ignore_lint)
        .map_err(CliError::refusal)?;
    let add = || add(args, with, session, output);
    let remove = |old: &str| remove(args, old, session, output);
    match choose_strategy(&spec, &view, (old, new), &earlier).map_err(CliError::refusal)? {
        ReplaceStrategy::Join => add(),
        ReplaceStrategy::CleanThenJoin => {
            let hosts = std::slice::from_ref(who);
            remove::clean_hosts(hosts, with == who, &args.common, session, output)?;
            add()
        }
        ReplaceStrategy::JoinThenRemove(old) => {
            let what = format!("{who} is removed");
            then(args, add()?, &what, session, output, || remove(&old))
        }
        ReplaceStrategy::RemoveThenJoin(old) => {
            let what = format!("{with} joins");
            then(args, remove(&old)?, &what, session, output, add)
        }
    }
}

/// Runs the second phase if the first succeeded. It is planned from the state at that time.
fn then(
    args: &ReplaceArgs,
    first: ExitCode,
    what: &str,
    session: &Session,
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
    reset_baseline(&session.hosts(), &args.common.state.dir());
    next()
}

fn remove(args: &ReplaceArgs, old: &str, session: &Session, output: &Output) -> Outcome {
    let remove = RemoveArgs {
        who: old.to_owned(),
        rejoins: args.with.as_ref().is_none_or(|with| *with == args.who),
        how: args.how.clone(),
        common: args.common.clone(),
    };
    remove::run(&remove, session, output)
}

fn add(args: &ReplaceArgs, with: &NodeName, session: &Session, output: &Output) -> Outcome {
    let add = AddArgs {
        names: vec![with.clone()],
        max_lag: add::MAX_LAG,
        wait: args.wait,
        // The cluster had as many members before.
        allow_two: true,
        replace_certificates: false,
        replaced: Some(args.who.clone()),
        existing: args.existing.clone(),
        common: args.common.clone(),
    };
    add::run(&add, session, output)
}
