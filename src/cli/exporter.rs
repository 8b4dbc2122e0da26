//! `etcdha exporter`.
//!
//! It collects at intervals, each time with a fresh session, and a scrape gets the last result.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Args;
use etcdha_host::http::server::{Content, serve};
use etcdha_host::locked;
use etcdha_planner::examine::doctor::metrics;

use super::apiserver::parse_wait;
use super::doctor::ExamineArgs;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::Output;
use super::runtime::block_on;
use super::session::Session;

const LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9379);

/// Serve the facts of `doctor` to Prometheus
///
/// Examines the cluster at each interval, and answers at /metrics with the last result, without TLS
/// or a password. Unlike `doctor`, it neither times the disks nor resolves the hosts' names.
///
/// Example:
///   $ etcdha exporter --listen 127.0.0.1:9379
///
/// Exit codes: 0 stopped by a signal, 1 it can't listen
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ExporterArgs {
    /// Where to serve
    #[arg(long, value_name = "ADDRESS:PORT", default_value_t = LISTEN)]
    listen: SocketAddr,

    /// The pause between two examinations
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_wait)]
    interval: Duration,

    #[command(flatten)]
    examine: ExamineArgs,
}

pub(super) fn run(args: &ExporterArgs, session: &Session, output: &Output) -> Outcome {
    let listener = TcpListener::bind(args.listen).map_err(|error| {
        let fix = if error.kind() == ErrorKind::AddrInUse && args.listen.port() == LISTEN.port() {
            let next = SocketAddr::new(args.listen.ip(), LISTEN.port() + 1);
            format!(
                "the static pod of a snapshot schedule uses this port by default, and so does \
                 another exporter; choose a different one: --listen {next}"
            )
        } else {
            "name another address with --listen".to_owned()
        };
        CliError::failed(format!("listen on {}", args.listen))
            .cause(&error)
            .fix(fix)
    })?;
    listener.set_nonblocking(true)?;
    // Each round reads the cluster file and reconnects, so it sees hosts that are new or back.
    let collect = || {
        args.examine
            .collect(&session.fresh(), false)
            .and_then(|inventory| args.examine.examine(&inventory))
            .map(|it| metrics::render(&it))
    };
    let latest = Arc::new(Mutex::new(collect()?));
    output.note(format!("Serving http://{}/metrics", listener.local_addr()?));
    let served = Arc::clone(&latest);
    let handler = Arc::new(move |path: &str| {
        (path == "/metrics").then(|| Content::from(locked(&served).clone()))
    });
    let server = std::thread::spawn(move || {
        block_on(async {
            serve(listener.try_into()?, handler).await;
            Ok(ExitCode::Failed)
        })?
    });
    while !server.is_finished() || etcdha_host::interrupt::is_requested() {
        let slept = block_on(async { tokio::time::sleep(args.interval).await });
        // A signal is the ordinary way to stop a server.
        if etcdha_host::interrupt::is_requested() {
            output.note("The exporter has stopped.");
            return Ok(ExitCode::Done);
        }
        slept?;
        match collect() {
            Ok(text) => *locked(&latest) = text,
            // The timestamp shows that the old result stays.
            Err(error) => output.warn(error.one_line()),
        }
    }
    server.join().unwrap_or(Ok(ExitCode::Failed))
}
