//! `etcdha cluster grow` and `etcdha cluster shrink`: run `member add` or `member remove` until the
//! cluster has the requested size.

use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterView;
use etcdha_model::{MemberSpec, counted};
use etcdha_workflow::cluster::size::{joining, leaving};
use etcdha_workflow::member::add::is_restart_due;
use etcdha_workflow::member::pending_removals::PendingRemovals;

use super::add::{self, AddArgs};
use super::common::{CommonArgs, ExistingArgs};
use super::remove::{self, RemovalFlags, RemoveArgs};
use crate::cli::apiserver::parse_wait;
use crate::cli::change::{self, backups, receipts, reset_baseline};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Add members until the cluster has three or five, data in place
///
/// The hosts come from the cluster file, in its order. Each joins as with `member add`. If the
/// command is interrupted, run it again.
///
/// Example:
///   $ etcdha cluster grow --to 3
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct GrowArgs {
    /// Number of voting members at the end; must be odd
    #[arg(long, value_name = "COUNT", value_parser = odd, help_heading = "Target")]
    to: usize,

    /// How long to wait for a member to start, and for progress while it catches up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Remove members until the cluster has three or one
///
/// Unhealthy members leave first, then those that are not in the cluster file, then the last ones
/// in the file. The leader stays if it can. Each leaves as with `member remove`, and nothing is
/// deleted. One member tolerates no failure, so `--to 1` needs `--allow-quorum-risk`.
///
/// Example:
///   $ etcdha cluster shrink --to 3
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct ShrinkArgs {
    /// Number of voting members at the end; must be odd
    #[arg(long, value_name = "COUNT", value_parser = odd, help_heading = "Target")]
    to: usize,

    #[command(flatten)]
    how: RemovalFlags,
    #[command(flatten)]
    common: CommonArgs,
}

fn odd(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(count) if count % 2 == 1 => Ok(count),
        Ok(_) => Err(
            "expected an odd number: an even one tolerates no more failures than one member less"
                .to_owned(),
        ),
        Err(_) => Err("expected a number such as 3".to_owned()),
    }
}

fn nothing_to_do(view: &ClusterView, output: &Output) -> Outcome {
    let voters = counted(view.voters().count(), "voting member");
    change::nothing_to_do(&format!("there are {voters}"), output)
}

pub(in crate::cli) fn grow(args: &GrowArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let view = args.common.observe(&spec)?;
    let mut names = joining(&spec, &view, args.to).map_err(CliError::refusal)?;
    let state = args.common.state.dir();
    if names.is_empty() && is_restart_due(&spec, &view, &receipts(&state), &backups(&state)) {
        // Adding a member that already votes only performs the pending restarts.
        let votes = |node: &&MemberSpec| {
            let url = spec.peer_url(node);
            view.voters().any(|it| it.info.peer_urls.contains(&url))
        };
        names.extend(spec.staying_members().find(votes).map(|it| it.name.clone()));
    }
    if names.is_empty() {
        return nothing_to_do(&view, output);
    }
    let add = AddArgs {
        names,
        max_lag: add::MAX_LAG,
        wait: args.wait,
        allow_two: false,
        replace_certificates: false,
        replaced: None,
        existing: args.existing.clone(),
        common: args.common.clone(),
    };
    add::run(&add, session, output)
}

pub(in crate::cli) fn shrink(args: &ShrinkArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    // An earlier run may have ended after removing a member but before cleaning its host.
    let begun = PendingRemovals::read(&spec, &receipts(&args.common.state.dir()));
    remove::clean_hosts(&begun.uncleaned, false, &args.common, session, output)?;
    let view = args.common.observe(&spec)?;
    let first = leaving(&spec, &view, args.to);
    if first.is_empty() {
        return nothing_to_do(&view, output);
    }
    // Each removal is checked separately, so shrinking from five would only be refused at three.
    if args.to == 1 && first.len() > 1 && !args.how.allow_quorum_risk {
        let why = "one member tolerates no failure, and neither do the two before it";
        return Err(CliError::refused("quorum-at-risk", why)
            .fix("save a snapshot, then add --allow-quorum-risk"));
    }
    let mut next = first.first().cloned();
    for index in 0..first.len() {
        let Some(who) = next else { break };
        let code = remove(args, who, session, output)?;
        if code != ExitCode::Done {
            return Ok(code);
        }
        next = if args.common.change.dry_run {
            first.get(index + 1).cloned()
        } else {
            // The leader may have changed by now, or a member may have failed.
            reset_baseline(&spec.hosts, &args.common.state.dir());
            let view = args.common.observe(&spec)?;
            leaving(&spec, &view, args.to).into_iter().next()
        };
    }
    Ok(ExitCode::Done)
}

fn remove(args: &ShrinkArgs, who: String, session: &Session, output: &Output) -> Outcome {
    let remove = RemoveArgs {
        who,
        rejoins: false,
        how: args.how.clone(),
        common: args.common.clone(),
    };
    remove::run(&remove, session, output)
}
