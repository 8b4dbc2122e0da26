//! Hosts with systemd, and an operator who reaches them over a link.

use std::fmt::Write as _;
use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use super::PROFILE;
use super::link::{Link, LinkOptions};
use crate::bed::{Bed, BedConfig};
use crate::exec;
use crate::host::HostConfig;
use crate::operator::Operator;
use crate::program::Program;

pub(super) const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

/// Command-line options of all benchmarks that use ssh.
#[derive(Debug, Clone, Args)]
pub(crate) struct CommonOptions {
    /// The etcdha to measure
    #[arg(long, value_name = "PATH")]
    pub(super) etcdha: PathBuf,
    /// How often each candidate is measured
    #[arg(long, value_name = "NUMBER", default_value = "5", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(super) rounds: u8,
    #[command(flatten)]
    pub(super) link: LinkOptions,
}

pub(super) struct Hosts {
    pub(super) operator: Operator,
    pub(super) link: Link,
    pub(super) bed: Bed,
}

impl Hosts {
    /// Boots hosts of these names. Without a delay or a bandwidth, ssh does not use the link.
    pub(super) fn new(options: &CommonOptions, names: &[&str]) -> Result<Self> {
        Self::of(options, names.iter().map(|name| HostConfig::systemd(name)))
    }

    pub(super) fn of(
        options: &CommonOptions,
        hosts: impl Iterator<Item = HostConfig>,
    ) -> Result<Self> {
        let config = hosts.fold(BedConfig::new(Program::current()), BedConfig::host);
        let bed = Bed::new(config.host(HostConfig::workstation("op")))?;
        let hosts = Self {
            operator: Operator::new(&bed, "op", &options.etcdha)?,
            link: Link::new(options.link),
            bed,
        };
        if options.link != LinkOptions::default() {
            hosts.use_link()?;
        }
        Ok(hosts)
    }

    /// Sends the operator's ssh connections through the link.
    pub(super) fn use_link(&self) -> Result<()> {
        // This machine's address in the hosts' network.
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect((self.bed.host("op").address(), 22))?;
        let own = socket.local_addr()?.ip();
        let mut config = String::new();
        for host in self.bed.hosts() {
            let (name, address) = (host.name(), host.address());
            let port = self.link.relay(own, (address, 22).into())?;
            writeln!(
                config,
                "Host {name} {address}\n HostName {own}\n Port {port}\n HostKeyAlias {address}"
            )?;
        }
        config += &fs::read_to_string(self.operator.path(".ssh/config"))?;
        self.operator.write(".ssh/config", &config)
    }

    pub(super) fn shell(&self, script: &str) -> Result<()> {
        self.shell_output(script).map(drop)
    }

    pub(super) fn shell_output(&self, script: &str) -> Result<String> {
        Ok(exec::run(self.operator.command("sh").args(["-c", script]))?.stdout)
    }

    /// Runs etcdha. With `ETCDHA_BENCH_PROFILE`, it also prints how long each step has taken.
    pub(super) fn etcdha(&self, arguments: &str) -> Result<()> {
        if std::env::var_os(PROFILE).is_none() {
            return self.shell(&format!("etcdha {arguments}"));
        }
        let progress = self.shell_output(&format!("etcdha {arguments} -v 2>&1 >/dev/null"))?;
        eprintln!("{progress}");
        Ok(())
    }
}
