//! The clients, which write throughout a walk, and the writes that the cluster owes them.
//!
//! Invariant: an acknowledged write may be missing for three reasons only. A restore was asked to
//! go back to before it; a recovery said that it may be missing; or it was made to a restored
//! cluster that was rolled back, and the rollback has kept its data.

use crate::support::written_keys;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use etcdha_testbed::etcd::{Acked, connect};
use etcdha_testbed::{Registers, Writer, WriterConfig, verify, wait};
use regex::Regex;

use super::command::Outcome;
use super::hosts::{Hosts, Name};
use super::view::View;
use crate::support::TIMEOUT;

/// Requests cost most of a walk's CPU time, which limits how many walks run side by side.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Clients {
    writer: Writer,
    /// How many of the writer's writes were taken into `owed`.
    counted: usize,
    owed: Vec<Acked>,
    /// Each snapshot's file, and the writes that were acknowledged before it was saved.
    snapshots: Vec<(String, Vec<Acked>)>,
    /// What the commands of this move were allowed to lose.
    accepted: Option<AcceptedLoss>,
    /// The cluster at the latest check.
    cluster_id: u64,
    registers: Option<Registers>,
    /// A member that runs a second cluster in this move.
    avoided: Option<Name>,
}

enum AcceptedLoss {
    /// All that is not in this snapshot.
    Restore(usize),
    /// The writes after this revision.
    Recovery(i64),
}

impl Clients {
    pub(super) async fn start(hosts: &Hosts, view: &View) -> Result<Clients> {
        let tls = hosts.cluster.tls.clone();
        let mut config = WriterConfig::new(view.endpoints(&view.voters()), Some(tls));
        config.rate = 4;
        Ok(Clients {
            writer: Writer::start(config).await?,
            counted: 0,
            owed: Vec::new(),
            snapshots: Vec::new(),
            accepted: None,
            cluster_id: view.cluster_id,
            registers: None,
            avoided: None,
        })
    }

    /// Points the writer at the voters. What it wrote to a second cluster would rightly be lost.
    pub(super) fn follow(&self, view: &View) {
        self.writer
            .set_endpoints(self.endpoints(view, view.voters()));
    }

    /// Keeps all clients away from a member that is off, and is about to start a second cluster.
    pub(super) async fn avoid(&mut self, name: Name, hosts: &Hosts, view: &View) -> Result<()> {
        self.avoided = Some(name);
        self.follow(view);
        // The writer keeps its connection until a write fails.
        self.writer.wait_for(2, TIMEOUT).await?;
        self.watch_reads(hosts, view).await
    }

    fn endpoints(&self, view: &View, mut names: Vec<Name>) -> Vec<String> {
        names.retain(|name| self.avoided != Some(name));
        view.endpoints(&names)
    }

    /// Starts a new reader that detects stale reads, for the members of one move.
    pub(super) async fn watch_reads(&mut self, hosts: &Hosts, view: &View) -> Result<()> {
        self.registers = None;
        let endpoints = self.endpoints(view, view.serving.clone());
        let start = || Registers::start_paced(endpoints.clone(), hosts.cluster.tls.clone(), PAUSE);
        self.registers = Some(wait::until_async("the registers", TIMEOUT, start).await?);
        Ok(())
    }

    /// The writes that a snapshot must have if it is saved from now on.
    pub(super) fn owed(&mut self) -> Vec<Acked> {
        let new = self.writer.report().acked.split_off(self.counted);
        self.counted += new.len();
        self.owed.extend(new);
        self.owed.clone()
    }

    pub(super) fn add_snapshot(&mut self, file: String, writes: Vec<Acked>) {
        self.snapshots.push((file, writes));
    }

    /// The files of the snapshots, the oldest first.
    pub(super) fn snapshots(&self) -> Vec<String> {
        self.snapshots.iter().map(|it| it.0.clone()).collect()
    }

    /// Notes the loss that a command was asked for, or has warned of.
    pub(super) fn note_accepted_loss(&mut self, line: &str, outcome: &Outcome) {
        let warning = Regex::new("Writes after revision ([0-9,]+) may be missing").unwrap();
        let restored = |it: &(String, _)| line.contains(&format!("restore {}", it.0));
        if let Some(index) = self.snapshots.iter().position(restored) {
            self.accepted = Some(AcceptedLoss::Restore(index));
        } else if let Some(found) = warning.captures(&outcome.unwrapped()) {
            let revision = found[1].replace(',', "").parse().unwrap();
            self.accepted = Some(AcceptedLoss::Recovery(revision));
        }
    }

    /// Verifies that writes succeed, that no read was stale, and that each serving member has all
    /// that is owed. Returns how many writes that is.
    pub(super) async fn verify(&mut self, hosts: &Hosts, view: &View) -> Result<usize> {
        self.writer.wait_for(2, TIMEOUT).await?;
        self.owed();
        let (endpoints, tls) = (view.endpoints(&view.serving), Some(&hosts.cluster.tls));
        let mut client = connect(&endpoints[0], tls, TIMEOUT).await?;
        let is_replaced = view.cluster_id != self.cluster_id;
        let accepted = self.accepted.take();
        if is_replaced {
            // A restore compacts all that is older than itself, and nothing else here compacts.
            let first_revision = client.hash_kv(0).await?.compact_version();
            self.accept(accepted.as_ref(), first_revision);
        }
        let all = GetOptions::new().with_all_keys().with_keys_only();
        let found = wait::until_async("a list of all keys", TIMEOUT, || {
            let (mut client, all) = (client.clone(), all.clone());
            async move { Ok(client.get("", Some(all)).await?) }
        });
        let found = found.await?;
        let found: BTreeMap<_, _> = found.kvs().iter().map(|it| (it.key(), it)).collect();
        let is_there = |write: &Acked| found.contains_key(write.key.as_bytes());
        if !self.owed.iter().all(is_there) {
            let kept = undone_keys(hosts);
            self.owed
                .retain(|it| is_there(it) || !kept.contains(&it.key));
        }
        // A lost write stays lost, so repeating this hides nothing. It outlasts an election.
        let lost = self.owed.iter().any(|it| !is_there(it));
        let time_limit = if lost { TIMEOUT / 100 } else { TIMEOUT };
        let check = || verify::acked(&endpoints, tls, &self.owed);
        wait::until_async("every acknowledged write", time_limit, check).await?;

        let reads = self.registers.take().context("no reader runs")?.report();
        let stale = reads.stale_reads.first();
        let may_go_back = accepted.is_some();
        ensure!(may_go_back || stale.is_none(), "a stale read: {stale:?}");
        self.cluster_id = view.cluster_id;
        self.avoided = None;
        Ok(self.owed.len())
    }

    fn accept(&mut self, loss: Option<&AcceptedLoss>, first_revision: i64) {
        let is_new = |write: &Acked| write.revision > first_revision;
        match loss {
            Some(AcceptedLoss::Restore(index)) => {
                self.owed.retain(is_new);
                self.owed.extend_from_slice(&self.snapshots[*index].1);
            }
            Some(AcceptedLoss::Recovery(last)) => {
                self.owed.retain(|it| is_new(it) || it.revision <= *last);
            }
            None => {}
        }
    }
}

/// The writer's keys in the data that rollbacks have kept, found without etcdha's readers.
fn undone_keys(hosts: &Hosts) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for log in hosts.undone_logs() {
        keys.extend(written_keys(&fs::read(log).unwrap()));
    }
    keys
}
