//! Records every write of the etcd demo and verifies it.
//!
//! Invariant: every write that any member acknowledged is recorded, and every verification checks
//! all of them.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::debs::{Binaries, EtcdRelease, etcd_version};
use crate::demo::fixture;
use crate::demo::options::Options;
use crate::etcd::{Acked, ClientTls};
use crate::verify::{self, Verification};
use crate::writer::Writer;

/// Longer than anything takes on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The fixture of this demo.
pub(super) type Fixture = fixture::Fixture<History>;

/// The writer, its writes, and the numbers of the summary.
#[derive(Debug)]
pub(in crate::demo) struct History {
    /// Which etcd runs on the hosts.
    pub(super) release: EtcdRelease,
    /// Its full version, as the binary reports it.
    pub(super) version: String,
    /// Client credentials for the writer and for verification, once there is a cluster.
    pub(super) tls: Option<ClientTls>,
    /// The writer, once it was started.
    pub(super) writer: Option<Writer>,
    /// Every acknowledged write that the running writer has not recorded itself.
    pub(super) acknowledged: Vec<Acked>,
    /// Numbers for the summary.
    pub(super) summary: Summary,
}

/// The numbers of the summary.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// How often all acknowledged writes were verified.
    pub(super) verifications: usize,
    /// How many key-value reads these verifications compared.
    pub(super) compared: usize,
    /// The longest time between two writes while the cluster grew.
    pub(super) growth_gap: Duration,
    /// The same while a member was killed and came back.
    pub(super) failure_gap: Duration,
}

impl History {
    /// Creates an empty history.
    pub(super) fn new(options: &Options) -> Result<History> {
        let release = EtcdRelease::from(options.release);
        Ok(History {
            release,
            version: etcd_version(&Binaries::find().etcd(release)?)?,
            tls: None,
            writer: None,
            acknowledged: Vec::new(),
            summary: Summary::default(),
        })
    }
}

impl Fixture {
    /// Returns the client URLs of these members.
    pub(super) fn endpoints(&self, names: &[&str]) -> Vec<String> {
        let url = |name: &&str| format!("https://{}:2379", self.host(name).address());
        names.iter().map(url).collect()
    }

    /// Returns the writer.
    pub(super) fn writer(&self) -> Result<&Writer> {
        let writer = self.history.writer.as_ref();
        writer.context("the writer was not started")
    }

    /// Verifies that each of these members has every write acknowledged so far, while writes
    /// continue.
    pub(super) async fn verify(&mut self, names: &[&str]) -> Result<Verification> {
        let mut writes = self.history.acknowledged.clone();
        if let Some(writer) = &self.history.writer {
            writes.extend(writer.report().acked);
        }
        let tls = self.history.tls.as_ref();
        let verified = verify::acked(&self.endpoints(names), tls, &writes).await?;
        let summary = &mut self.history.summary;
        summary.verifications += 1;
        // Each member is read twice: linearizable and serializable.
        summary.compared += 2 * names.len() * verified.keys;
        Ok(verified)
    }

    /// Stops the writer, takes over its records, and returns how many writes were not acknowledged.
    pub(super) fn stop_writer(&mut self) -> Result<usize> {
        let writer = self.history.writer.take();
        let report = writer.context("the writer was not started")?.stop();
        self.history.acknowledged.extend(report.acked);
        Ok(report.failed.len())
    }
}
