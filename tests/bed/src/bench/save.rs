//! A verified save of three members against etcdctl's: over a slow link, and nearby with a client that
//! writes to each member.

use std::fs;
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Txn, TxnOp};
use tokio::runtime::Runtime;

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use super::link::LinkOptions;
use super::ratios::{Times, timed};
use super::restore::client_tls;
use crate::debs::{Binaries, EtcdRelease};
use crate::etcd::{ClientTls, connect};
use crate::exec;
use crate::writer::{Writer, WriterConfig};

const SLOW_LINK: LinkOptions = LinkOptions {
    delay: 50,
    bandwidth: NonZeroU32::new(20),
};
const SLOW_LINK_KEYS: usize = 80_000;
const SLOW_LINK_LIMIT: f64 = 0.5;

const KEYS: usize = 2_000_000;
const LIMIT: f64 = 1.2;

const TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster {
    runtime: Runtime,
    tls: ClientTls,
    urls: [String; 3],
    hosts: Hosts,
}

/// Measures both cases, and prints the medians.
///
/// # Errors
/// A save fails, or a limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let direct = CommonOptions {
        link: LinkOptions::default(),
        ..options.clone()
    };
    let hosts = Hosts::new(&direct, &NODES)?;
    bare_by_apply(&hosts)?;
    let cluster = Cluster {
        runtime: Runtime::new()?,
        tls: client_tls(hosts.bed.host("m1")),
        urls: ["m1", "m2", "m3"].map(|it| format!("https://{}:2379", hosts.bed.host(it).address())),
        hosts,
    };
    cluster.fill(0..SLOW_LINK_KEYS)?;
    let far = cluster.over_link(options)?;
    cluster.fill(SLOW_LINK_KEYS..KEYS)?;
    let near = cluster.nearby(options)?;
    ensure!(
        far <= SLOW_LINK_LIMIT && near <= LIMIT,
        "a target is missed"
    );
    Ok(())
}

impl Cluster {
    /// Adds values of which a fifth is random, so that they compress about as well as real ones.
    fn fill(&self, keys: Range<usize>) -> Result<()> {
        self.runtime.block_on(async {
            let mut client = connect(&self.urls[0], Some(&self.tls), TIMEOUT).await?;
            let (mut state, text) = (keys.start as u64 + 1, "status: Running ".repeat(8));
            let mut random = || {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                state
            };
            for first in keys.step_by(125) {
                let puts = (first..first + 125).map(|number| {
                    let value = format!("{:016x}{:016x}{text}", random(), random());
                    TxnOp::put(format!("/bench/{number:07}"), value, None)
                });
                client
                    .txn(Txn::new().and_then(Vec::from_iter(puts)))
                    .await?;
            }
            Ok(())
        })
    }

    /// etcdctl reaches a member through the link, and etcdha its hosts' ssh.
    fn over_link(&self, options: &CommonOptions) -> Result<f64> {
        let hosts = &self.hosts;
        let link = Some(options.link).filter(|it| *it != LinkOptions::default());
        let link = link.unwrap_or(SLOW_LINK);
        hosts.link.set(link);
        hosts.use_link()?;
        let member = (hosts.bed.host("m2").address(), 2379).into();
        let port = hosts.link.relay(Ipv4Addr::LOCALHOST.into(), member)?;
        let (mut peer, mut own) = <(Times, Times)>::default();
        for _ in 0..options.rounds {
            peer.0
                .push(self.by_etcdctl(&format!("https://127.0.0.1:{port}"))?);
            hosts.shell("rm -f saved.db*")?;
            own.0
                .push(timed(|| hosts.etcdha("snapshot save saved.db"))?);
        }
        let (ratios, megabytes) = (own.against(&peer), self.megabytes()?);
        println!("{megabytes} MB, {link:?}:");
        println!("  etcdctl {peer}, etcdha {own}, {ratios}; target {SLOW_LINK_LIMIT}x");
        Ok(ratios.median())
    }

    /// Both connect to the members themselves.
    fn nearby(&self, options: &CommonOptions) -> Result<f64> {
        let mut writers = Vec::new();
        for (number, url) in self.urls.iter().enumerate() {
            let config = WriterConfig {
                prefix: format!("/writer/{number}/"),
                rate: 20,
                deadline: TIMEOUT,
                ..WriterConfig::new(vec![url.clone()], Some(self.tls.clone()))
            };
            writers.push(self.runtime.block_on(Writer::start(config))?);
        }
        // For each tool: its time, and the stalls of the slowest member and of the other two.
        let mut results = <[[Times; 3]; 2]>::default();
        for _ in 0..options.rounds {
            for (index, [times, slowest, others]) in results.iter_mut().enumerate() {
                writers.iter().for_each(Writer::reset_gaps);
                times.0.push(match index {
                    0 => self.by_etcdctl(&self.urls[1])?,
                    _ => self.by_etcdha(&options.etcdha)?,
                });
                let mut stalls = Vec::new();
                for writer in &writers {
                    self.runtime.block_on(writer.wait_for(2, TIMEOUT))?;
                    stalls.push(writer.report().longest_gap);
                }
                stalls.sort_unstable();
                slowest.0.extend(stalls.pop());
                others.0.extend(stalls.pop());
            }
        }
        println!("{} MB, nearby:", self.megabytes()?);
        for (tool, [times, slowest, others]) in ["etcdctl", "etcdha"].iter().zip(&results) {
            println!(
                "  {tool} {times}; longest stall of a member {slowest}, of the others {others}"
            );
        }
        let ratios = results[1][0].against(&results[0][0]);
        println!("  {ratios}; target {LIMIT}x");
        Ok(ratios.median())
    }

    fn by_etcdctl(&self, endpoint: &str) -> Result<Duration> {
        self.save(&Binaries::find().etcdctl(EtcdRelease::V3_5)?, endpoint)
    }

    fn by_etcdha(&self, etcdha: &Path) -> Result<Duration> {
        self.save(etcdha, &self.urls.join(","))
    }

    /// Both programs take the same arguments.
    fn save(&self, program: &Path, endpoints: &str) -> Result<Duration> {
        self.hosts.shell("rm -f direct.db*; sync")?;
        let mut command = Command::new(program);
        command
            .args(["snapshot", "save", "--endpoints", endpoints])
            .arg(self.hosts.operator.path("direct.db"));
        let ClientTls { ca, cert, key } = &self.tls;
        for (flag, file) in [("--cacert", ca), ("--cert", cert), ("--key", key)] {
            command.arg(flag).arg(file);
        }
        timed(|| exec::run(&mut command))
    }

    fn megabytes(&self) -> Result<u64> {
        let saved = fs::metadata(self.hosts.operator.path("direct.db"));
        Ok(saved.context("find the snapshot")?.len() / 1_000_000)
    }
}
