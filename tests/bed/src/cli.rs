//! The command line of the `testbed` binary.
//!
//! Invariant: a failure is printed to standard error and exits with status 1.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

use crate::bed::{Bed, BedConfig};
use crate::host::HostConfig;
use crate::kubernetes::kubeadm_init;
use crate::program::Program;
use crate::{bench, demo, front, host_init, kubelet, registry};

/// Test hosts for etcdha on one machine
#[derive(Debug, Parser)]
#[command(name = "testbed", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run static pods as the kubelet would, in the namespaces this is started in
    Kubelet(kubelet::Options),
    /// Run static pods as plain processes, in a container that acts as a host
    Pods {
        /// The manifest directory
        manifests: PathBuf,
    },
    /// Wait for SIGTERM, as the first process of a container that others enter
    Idle,
    /// Run a command, unless a marker file says that it has succeeded before
    Once {
        marker: PathBuf,
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Show the main job: grow a real etcd from one member to three while a writer writes
    Demo(demo::Options),
    /// Benchmark etcdha against kubeadm: one master's etcd joins another's
    BenchJoin(bench::Options),
    /// Benchmark etcdha on mounted root directories against etcdha over ssh
    BenchSsh(bench::CommonOptions),
    /// Measure the time and memory of doctor with 5, 10 and 100 hosts
    BenchDoctor(bench::CommonOptions),
    /// Benchmark apply against the kubeadm commands that it replaces
    BenchApply(bench::ApplyOptions),
    /// Benchmark the rebuild of a lost master against a script
    BenchRebuild(bench::CommonOptions),
    /// Benchmark the restore of three running masters against a script with etcdutl
    BenchRestore(bench::RestoreOptions),
    /// Benchmark defrag against etcdctl defrag --cluster
    BenchDefrag(bench::CommonOptions),
    /// Benchmark a verified save of three members against etcdctl
    BenchSave(bench::CommonOptions),
    /// Measure apply and doctor with 10 and 100 workers
    BenchScale(bench::CommonOptions),
    /// Benchmark bringing back a deleted namespace against kubectl create
    BenchUndelete(bench::CommonOptions),
    /// Benchmark an upgrade of Kubernetes by apply against kubeadm's procedure
    BenchUpgrade(bench::CommonOptions),
    /// Time commands on three masters, nearby and from far away
    BenchCommands(bench::CommandsOptions),
    /// Benchmark growth by etcdha against etcdctl, and the pause of each membership change
    BenchMembers(bench::MembersOptions),
    /// Forward a port to a server over a slow link, and print that port
    Link(bench::RelayOptions),
    /// Run a mock apiserver over TLS: serves its name, and the health given in a file
    Apiserver(front::ApiserverOptions),
    /// Open new TLS connections at a fixed rate, and record the result of each
    Load(front::LoadOptions),
    /// Serve Kubernetes list and watch requests from files
    Lists(front::ListsOptions),
    /// Keep one TLS connection busy, and report when it ended
    Hold(front::HoldOptions),
    /// Create test hosts and keep them until standard input is closed
    Up {
        /// The hosts' names
        #[arg(required = true)]
        names: Vec<String>,
        /// Boot systemd on each host, and run kubeadm init there
        #[arg(long)]
        kubernetes: bool,
    },
    /// Remove what killed test beds left: namespaces, links, mounts, directories
    Sweep,
    /// Run as the first process of a test host
    #[command(hide = true)]
    HostInit { spec: PathBuf },
    /// Set up a container and exec its program
    #[command(hide = true)]
    ContainerInit { spec: PathBuf },
}

/// Runs the `testbed` command line. The first argument is the program name.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    ExitCode::from(run(arguments))
}

/// As [`main`], with the exit status as a number.
pub(crate) fn run(arguments: impl Iterator<Item = OsString>) -> u8 {
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return u8::try_from(error.exit_code()).unwrap_or(2);
        }
    };
    let done = match cli.command {
        Command::Kubelet(options) => kubelet::run(&options),
        Command::Pods { manifests } => kubelet::run_in_place(manifests),
        Command::Idle => kubelet::idle(),
        Command::Once { marker, command } => crate::exec::run_once(&marker, &command),
        Command::Demo(options) => demo::run(&options),
        Command::BenchJoin(options) => bench::run(&options),
        Command::BenchDoctor(options) => bench::run_doctor(&options),
        Command::BenchSsh(options) => bench::run_by_ssh(&options),
        Command::BenchApply(options) => bench::run_apply(&options),
        Command::BenchRebuild(options) => bench::run_rebuild(&options),
        Command::BenchRestore(options) => bench::run_restore(&options),
        Command::BenchSave(options) => bench::run_save(&options),
        Command::BenchScale(options) => bench::run_scale(&options),
        Command::BenchUndelete(options) => bench::run_undelete(&options),
        Command::BenchUpgrade(options) => bench::run_upgrade(&options),
        Command::BenchCommands(options) => bench::run_commands(&options),
        Command::BenchDefrag(options) => bench::run_defrag(&options),
        Command::BenchMembers(options) => bench::run_members(&options),
        Command::Link(options) => bench::relay(&options),
        Command::Apiserver(options) => front::serve(&options),
        Command::Load(options) => front::load(&options),
        Command::Lists(options) => front::lists(&options),
        Command::Hold(options) => front::hold(&options),
        Command::Up { names, kubernetes } => up(&names, kubernetes),
        Command::Sweep => registry::sweep().map(|slots| {
            for slot in slots {
                println!("swept the test bed in slot {slot}");
            }
        }),
        Command::HostInit { spec } => host_init::main(&spec),
        Command::ContainerInit { spec } => kubelet::enter_container(&spec),
    };
    match done {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("error: {error:#}");
            1
        }
    }
}

/// Creates hosts and prints how to reach them, for a person or a test.
fn up(names: &[String], kubernetes: bool) -> Result<()> {
    let describe = if kubernetes {
        HostConfig::systemd
    } else {
        HostConfig::named
    };
    let config = names
        .iter()
        .map(|name| describe(name))
        .fold(BedConfig::new(Program::current()), BedConfig::host);
    let bed = Bed::new(config)?;
    for host in bed.hosts() {
        if kubernetes {
            kubeadm_init(host, "")?;
        }
        println!(
            "host {} slot={} address={} address6={} init={} root={}",
            host.name(),
            bed.slot(),
            host.address(),
            host.address6(),
            host.init()?,
            host.root().display()
        );
    }
    println!("enter one: nsenter --target INIT --net --mount --uts --pid");
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())
        .context("wait for the end of standard input")?;
    Ok(())
}
