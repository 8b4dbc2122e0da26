//! `etcdha kubeadm`: reads and generates kubeadm's configuration.

mod config;
mod discover;
mod update;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Read a kubeadm cluster, and make kubeadm's configuration files
#[derive(Args, Debug)]
pub(super) struct KubeadmArgs {
    #[command(subcommand)]
    command: KubeadmCommand,
}

#[derive(Debug, Subcommand)]
enum KubeadmCommand {
    Config(Box<config::ConfigArgs>),
    Discover(Box<discover::DiscoverArgs>),
    Update(update::UpdateArgs),
}

pub(super) fn run(args: &KubeadmArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        KubeadmCommand::Config(args) => config::run(args, session, output),
        KubeadmCommand::Discover(args) => discover::run(args, session, output),
        KubeadmCommand::Update(args) => update::run(args, session, output),
    }
}
