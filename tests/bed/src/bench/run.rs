//! Runs the rounds of the join benchmark and handles signals.
//!
//! Invariant: however it ends, the hosts have been removed when it returns.

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use super::fixture::Fixture;
use super::options::Options;
use super::report::report;
use super::tools::Tool;

/// Runs all rounds, alternating between the tools.
///
/// # Errors
/// A join fails, a limit is exceeded, or the run is interrupted.
pub(crate) fn run(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).context("listen for Ctrl-C")?;
        let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        tokio::select! {
            done = rounds(options) => done,
            _ = interrupt.recv() => bail!("interrupted; the hosts are being removed"),
            _ = terminate.recv() => bail!("told to end; the hosts are being removed"),
        }
    })
}

async fn rounds(options: &Options) -> Result<()> {
    let turns: Vec<(Tool, String)> = (1..=options.common.rounds)
        .flat_map(|round| Tool::ALL.map(|tool| (tool, format!("{}-{round}", tool.name()))))
        .collect();
    let names: Vec<String> = turns.iter().map(|(_, name)| name.clone()).collect();
    eprintln!("making a master with {} MB of data", options.megabytes);
    let fixture = Fixture::new(options, &names).await?;
    let mut costs = Vec::new();
    for (tool, name) in &turns {
        eprintln!("{name}");
        let what = || format!("{name} joins");
        fixture.prepare(name).with_context(what)?;
        costs.push((*tool, tool.run(&fixture, name).await.with_context(what)?));
        fixture.remove(name).await.with_context(what)?;
    }
    println!(
        "One master's etcd joins another's {}: {} MB of data, 80 writes a second, {} rounds",
        options.from.description(),
        options.megabytes,
        options.common.rounds
    );
    report(options.from, &costs)
}
