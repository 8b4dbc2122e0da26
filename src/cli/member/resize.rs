//! `etcdha cluster grow` and `etcdha cluster shrink`.

use std::time::Duration;

use clap::Args;
use etcdha_workflow::member::resize;

use super::common::{CommonArgs, ExistingArgs};
use super::phases;
use super::remove::RemovalFlags;
use crate::cli::apiserver::parse_wait;
use crate::cli::cluster_source;
use crate::cli::error::Outcome;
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

pub(in crate::cli) fn grow(args: &GrowArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let add = args.common.addition(&spec, &args.existing, args.wait)?;
    let plan = async |access: &_| resize::grow(args.to, add, access).await;
    phases::run(&spec, &args.common, session, output, plan).map(|_| ExitCode::Done)
}

pub(in crate::cli) fn shrink(args: &ShrinkArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let remove = args.common.removal(&spec, &args.how);
    let plan = async |access: &_| resize::shrink(args.to, remove, access).await;
    phases::run(&spec, &args.common, session, output, plan).map(|_| ExitCode::Done)
}
