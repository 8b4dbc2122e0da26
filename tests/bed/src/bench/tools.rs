//! Joins a master's etcd, either with kubeadm's own phase or with etcdha.
//!
//! Invariant: both start from the same state: a one-member cluster with a writer, and a host with
//! certificates and a kubelet.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::fixture::{Fixture, TIMEOUT};
use crate::kubernetes::{ETCD, Kubeadm};
use crate::verify;

/// Number of writes after the join that show that the pause is over.
const MORE_WRITES: usize = 40;

/// The tool that joins a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    Kubeadm,
    Etcdha,
}

/// Measurements of one join.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    /// Run time of the whole command.
    pub(super) time: Duration,
    /// The part of it after the cluster was asked to add the member.
    pub(super) joining: Duration,
    /// The longest time between two writes.
    pub(super) pause: Duration,
    /// Writes that were not acknowledged.
    pub(super) failed: usize,
}

impl Tool {
    /// All tools.
    pub(super) const ALL: [Tool; 2] = [Tool::Kubeadm, Tool::Etcdha];

    /// The tool's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Tool::Kubeadm => "kubeadm",
            Tool::Etcdha => "etcdha",
        }
    }

    /// Joins a prepared host and verifies that it holds the same data.
    pub(super) async fn run(self, fixture: &Fixture, host: &str) -> Result<Cost> {
        let command = match self {
            Tool::Kubeadm => kubeadm(fixture, host)?,
            Tool::Etcdha => etcdha(fixture, host),
        };
        let before = fixture.writer.report().failed.len();
        fixture.writer.reset_gaps();
        let (time, joining) = timed(command, self.marker()).await?;
        fixture.writer.wait_for(MORE_WRITES, TIMEOUT).await?;
        let report = fixture.writer.report();
        let last = report.acked.last().context("there was no write")?;
        let endpoints = [fixture.url("m1"), fixture.url(host)];
        verify::same_hash(&endpoints, Some(&fixture.tls), last.revision).await?;
        Ok(Cost {
            time,
            joining,
            pause: report.longest_gap,
            failed: report.failed.len() - before,
        })
    }

    /// What the tool prints just before or just after it asks the cluster to add the member.
    fn marker(self) -> &'static str {
        match self {
            Tool::Kubeadm => "Announced new etcd member",
            Tool::Etcdha => "add learner",
        }
    }
}

fn kubeadm(fixture: &Fixture, name: &str) -> Result<Command> {
    let host = fixture.host(name);
    let mut command = host.command("kubeadm")?;
    let phase = Kubeadm::new(host, ETCD)?.etcd_phase();
    command
        .args(["join", "phase"])
        .args(phase)
        .arg("--control-plane");
    Ok(Command::from(command))
}

fn etcdha(fixture: &Fixture, name: &str) -> Command {
    let args = ["member", "add", name, "--yes", "--allow-two"];
    Command::from(fixture.operator.etcdha(&args))
}

/// Runs a program that must succeed. Returns its total time, and the time since it first printed
/// `marker`.
async fn timed(mut command: Command, marker: &str) -> Result<(Duration, Duration)> {
    let start = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("start the program")?;
    let (Some(stdout), Some(stderr)) = (child.stdout.take(), child.stderr.take()) else {
        bail!("the program has no output");
    };
    let (mut out, mut err) = (
        BufReader::new(stdout).lines(),
        BufReader::new(stderr).lines(),
    );
    let (mut output, mut begun) = (String::new(), None);
    let (mut out_open, mut err_open) = (true, true);
    while out_open || err_open {
        let line = tokio::select! {
            line = out.next_line(), if out_open => { out_open = matches!(line, Ok(Some(_))); line }
            line = err.next_line(), if err_open => { err_open = matches!(line, Ok(Some(_))); line }
        };
        let Some(line) = line.context("read the program's output")? else {
            continue;
        };
        // The printed plan names the steps too, before any of them starts.
        if line.contains(marker) && (line.ends_with('…') || line.starts_with('[')) {
            begun.get_or_insert_with(Instant::now);
        }
        if std::env::var_os(super::PROFILE).is_some() {
            eprintln!("{:6.3} {line}", start.elapsed().as_secs_f64());
        }
        output += &line;
        output.push('\n');
    }
    let status = child.wait().await.context("wait for the program")?;
    let time = start.elapsed();
    ensure!(status.success(), "it ended with {status}:\n{output}");
    let begun = begun.with_context(|| format!("it never printed {marker:?}:\n{output}"))?;
    Ok((time, begun.elapsed()))
}
