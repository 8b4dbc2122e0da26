//! `etcdha cluster grow` and `etcdha cluster shrink`: what `member add` and `member remove` do, until there are as many as wished.

use std::time::Duration;

use clap::Args;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::GlobalArgs;
use crate::cli::change::{self, look_again, receipts};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cluster::ClusterView;
use crate::model::counted;
use crate::ops::cluster_size::{joining, leaving};
use crate::ops::departures::Departures;

use super::add::{self, AddArgs};
use super::common::CommonArgs;
use super::remove::{self, HowArgs, RemoveArgs};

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
    how: HowArgs,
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

pub(in crate::cli) fn grow(args: &GrowArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load(global, &args.common.cluster)?;
    let view = args.common.look(&spec)?;
    let names = joining(&spec, &view, args.to).map_err(CliError::refusal)?;
    if names.is_empty() {
        return nothing_to_do(&view, output);
    }
    let add = AddArgs {
        names,
        max_lag: add::MAX_LAG,
        wait: args.wait,
        allow_two: false,
        replace_certificates: false,
        common: args.common.clone(),
    };
    add::run(&add, global, output)
}

pub(in crate::cli) fn shrink(args: &ShrinkArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load(global, &args.common.cluster)?;
    // A run may have ended between the member list and the host.
    let begun = Departures::read(&spec, &receipts(&args.common.state.dir()));
    remove::clean_hosts(&begun.uncleaned, false, &args.common, global, output)?;
    let view = args.common.look(&spec)?;
    let first = leaving(&spec, &view, args.to);
    if first.is_empty() {
        return nothing_to_do(&view, output);
    }
    // Each removal is judged on its own, which would stop five members only at three.
    if args.to == 1 && first.len() > 1 && !args.how.allow_quorum_risk {
        let why = "one member tolerates no failure, and neither do the two before it";
        return Err(CliError::refused("quorum-at-risk", why)
            .fix("save a snapshot, then add --allow-quorum-risk"));
    }
    let mut next = first.first().cloned();
    for place in 0..first.len() {
        let Some(who) = next else { break };
        let code = remove(args, who, global, output)?;
        if code != ExitCode::Done {
            return Ok(code);
        }
        next = match args.common.change.dry_run {
            true => first.get(place + 1).cloned(),
            // Another one may lead by now, or have failed.
            false => {
                look_again(&args.common.state.dir());
                let view = args.common.look(&spec)?;
                leaving(&spec, &view, args.to).into_iter().next()
            }
        };
    }
    Ok(ExitCode::Done)
}

fn remove(args: &ShrinkArgs, who: String, global: &GlobalArgs, output: &Output) -> Outcome {
    let remove = RemoveArgs {
        who,
        rejoins: false,
        how: args.how.clone(),
        common: args.common.clone(),
    };
    remove::run(&remove, global, output)
}
