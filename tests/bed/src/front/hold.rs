//! A client that keeps one connection busy, and reports which server it reached and when it ended.
//!
//! Invariant: it keeps sending requests even without responses, like a client whose peer has
//! silently disappeared.

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use clap::Args;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, interval, timeout};

use super::load::{Target, TargetOptions, duration, parse_response, reason};

/// Command-line options of the client.
#[derive(Debug, Clone, Args)]
pub(crate) struct HoldOptions {
    #[command(flatten)]
    target: TargetOptions,
    /// Time between two requests
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = duration)]
    every: Duration,
    /// Close the connection after this time
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    limit: Duration,
}

/// Prints the server's name at the first response. At the end, prints the Unix time in milliseconds
/// and the reason.
pub(crate) fn run(options: &HoldOptions) -> Result<()> {
    let target = Target::new(&options.target)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let phase = Cell::new("connect");
    let held = runtime
        .block_on(async { timeout(options.limit, hold(&target, options.every, &phase)).await });
    let why = match held {
        Err(_) => "kept".to_owned(),
        Ok(Err(error)) => format!("{} {}", phase.get(), reason(&error)),
        Ok(Ok(())) => "http closed".to_owned(),
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.context("read the clock")?.as_millis();
    println!("{now} {why}");
    Ok(())
}

async fn hold(target: &Target, every: Duration, phase: &Cell<&'static str>) -> std::io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(target.connect(phase).await?);
    let request = target.request("keep-alive");
    let mut ticks = interval(every);
    let began = Instant::now();
    let (mut part, mut is_known) = ([0; 4096], false);
    loop {
        tokio::select! {
            _ = ticks.tick() => writer.write_all(request.as_bytes()).await?,
            count = reader.read(&mut part) => {
                let count = count?;
                if count == 0 {
                    return Ok(());
                }
                if !is_known {
                    let response = String::from_utf8_lossy(&part[..count]);
                    let took = began.elapsed().as_millis();
                    println!("{} after {took} ms", parse_response(&response).unwrap_or_else(|it| it));
                    is_known = true;
                }
            }
        }
    }
}
