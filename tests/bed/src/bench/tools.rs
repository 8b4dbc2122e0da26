//! Joins a master's etcd, either with kubeadm's own phase or with etcdha.
//!
//! Invariant: both start from the same state: a one-member cluster with a writer, and a host with
//! certificates and a kubelet.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use super::PROFILE;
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
        let time = timed(command).await?;
        fixture.writer.wait_for(MORE_WRITES, TIMEOUT).await?;
        let report = fixture.writer.report();
        let last = report.acked.last().context("there was no write")?;
        let endpoints = [fixture.url("m1"), fixture.url(host)];
        verify::same_hash(&endpoints, Some(&fixture.tls), last.revision).await?;
        Ok(Cost {
            time,
            pause: report.longest_gap,
            failed: report.failed.len() - before,
        })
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
    let mut command = fixture.operator.etcdha(&args);
    command.args(std::env::var_os(PROFILE).map(|_| "--verbose"));
    Command::from(command)
}

/// Runs a program that must succeed, and returns its time.
async fn timed(mut command: Command) -> Result<Duration> {
    let start = Instant::now();
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = output.await.context("run the program")?;
    let (time, errors) = (start.elapsed(), String::from_utf8_lossy(&output.stderr));
    ensure!(
        output.status.success(),
        "it ended with {}:\n{errors}",
        output.status
    );
    if std::env::var_os(PROFILE).is_some() {
        eprintln!("{errors}");
    }
    Ok(time)
}
