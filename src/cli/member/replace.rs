//! `etcdha member replace`: what `remove` and `add` do, in the order that keeps the quorum.

use std::time::Duration;

use clap::Args;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::GlobalArgs;
use crate::cli::change::{look_again, receipts};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::model::{ClusterSpec, NodeName};
use crate::ops::departures::Departures;
use crate::ops::{Refusal, host_identity};

use super::add::{self, AddArgs};
use super::common::CommonArgs;
use super::remove::{self, HowArgs, RemoveArgs};

/// Replace a member: a dead one, or a living one by another host
///
/// A dead member is removed, then its host joins again with an empty data directory, or another
/// host in its place. A living member stays until the other host votes, so that the cluster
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

/// How the member stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Healthy,
    Failing,
    Learning,
    Gone,
}

pub(super) fn run(args: &ReplaceArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load(global, &args.common.cluster)?;
    let (who, with) = (&args.who, args.with.as_ref().unwrap_or(&args.who));
    // Before anybody is removed: a slip in the successor's name would leave the cluster a member short.
    let successor = add::etcd_member(&spec, with)?;
    let (standing, old) = look(args, &spec)?;
    host_identity::demand_running(&spec, [successor]).map_err(CliError::refusal)?;
    let earlier = Departures::read(&spec, &receipts(&args.common.state.dir()));
    let (add, remove) = (
        || add(args, with, global, output),
        || remove(args, &old, global, output),
    );
    match (standing, with == who) {
        (Standing::Healthy, true) if earlier.replaced.as_ref() != Some(who) => {
            Err(CliError::refusal(lives(who)))
        }
        (Standing::Healthy, true) => add(),
        (Standing::Learning, true) if old == who.as_str() => add(),
        (Standing::Gone, _) => {
            if earlier.uncleaned.contains(who) {
                remove::clean_hosts(
                    std::slice::from_ref(who),
                    with == who,
                    &args.common,
                    global,
                    output,
                )?;
            }
            add()
        }
        // While it votes, one failure more is borne.
        (Standing::Healthy, false) => {
            then(args, add()?, &format!("{who} is removed"), output, remove)
        }
        (Standing::Failing | Standing::Learning, _) => {
            then(args, remove()?, &format!("{with} joins"), output, add)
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

/// Also returns what `member remove` knows it by: its id, where the cluster file has given its name to another host.
fn look(args: &ReplaceArgs, spec: &ClusterSpec) -> Result<(Standing, String), CliError> {
    let Some(member) = spec.member(&args.who) else {
        let what = format!("{} is not in the cluster file", args.who);
        return Err(CliError::usage(what).fix("name the node as the file does"));
    };
    let url = spec.peer_url(member);
    let view = args.common.look(spec)?;
    let mut members = view.members.iter();
    let listed = members.find(|member| member.info.peer_urls.contains(&url));
    let mut members = view.members.iter();
    let former = members.find(|it| listed.is_none() && it.info.name == member.etcd_name());
    let standing = match listed.or(former) {
        None => Standing::Gone,
        Some(member) if member.info.is_learner => Standing::Learning,
        Some(member) if member.is_healthy() => Standing::Healthy,
        Some(_) => Standing::Failing,
    };
    let old = former.map_or(args.who.to_string(), |it| it.info.id.to_string());
    Ok((standing, old))
}

fn lives(name: &NodeName) -> Refusal {
    let what = format!(
        "{name} works: without another host in its place, the cluster would do with one member less"
    );
    let fix = format!(
        "name the other host: --with NAME; to build its data anew all the same: etcdha member remove {name}, then \
         etcdha member add {name}"
    );
    Refusal::new("member-lives", what, fix)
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
