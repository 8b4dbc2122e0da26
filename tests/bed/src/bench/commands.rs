//! Times commands on three masters and a worker, nearby and from far away. The difference, divided by
//! the delay, is the number of round trips that wait for each other.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use super::link::LinkOptions;
use super::ratios::{Times, timed};

/// The commands that only look, and have a target.
const LOOKING: [&str; 4] = ["status", "doctor", "apply --dry-run", "apply --yes"];

const ROUND_TRIP_LIMIT: f64 = 30.0;

/// The delay in milliseconds, unless the options have one.
const DELAY: u32 = 50;

/// Command-line options of this benchmark.
#[derive(Debug, Clone, Args)]
pub(crate) struct CommandsOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Time this command instead of those that have a target; can be repeated
    #[arg(long, value_name = "ARGUMENTS")]
    command: Vec<String>,
    /// Time them only nearby
    #[arg(long)]
    nearby: bool,
}

/// Measures each command, and prints the medians.
///
/// # Errors
/// A command fails, or a limit is exceeded.
pub(crate) fn run(options: &CommandsOptions) -> Result<()> {
    let (near, mut far) = (LinkOptions::default(), options.common.link);
    if far.delay == 0 {
        far.delay = DELAY;
    }
    let direct = CommonOptions {
        link: near,
        ..options.common.clone()
    };
    let hosts = Hosts::new(&direct, &NODES)?;
    bare_by_apply(&hosts)?;
    hosts.use_link()?;
    let mut commands = Vec::from_iter(options.command.iter().map(String::as_str));
    if commands.is_empty() {
        commands.extend(LOOKING);
    }
    let mut missed = Vec::new();
    for command in commands {
        let mut times = <[Times; 2]>::default();
        let before = hosts.link.bytes();
        let links = &[near, far][..if options.nearby { 1 } else { 2 }];
        for _ in 0..options.common.rounds {
            for (link, times) in links.iter().zip(&mut times) {
                hosts.link.set(*link);
                times.0.push(timed(|| hosts.etcdha(command))?);
            }
        }
        let runs = usize::from(options.common.rounds) * links.len();
        let kilobytes = (hosts.link.bytes() - before) / runs / 1000;
        let [nearby, far_away] = times;
        print!("{command}: {kilobytes} kB; nearby {nearby}");
        if !options.nearby {
            let delay = Duration::from_millis(far.delay.into());
            let added = far_away.median().saturating_sub(nearby.median());
            let round_trips = added.div_duration_f64(delay);
            print!("; at {delay:?} {far_away}; {round_trips:.0} round trips");
            missed.extend(
                (LOOKING.contains(&command) && round_trips > ROUND_TRIP_LIMIT).then_some(command),
            );
        }
        println!();
    }
    ensure!(
        missed.is_empty(),
        "more than {ROUND_TRIP_LIMIT} round trips: {}",
        missed.join(", ")
    );
    Ok(())
}
