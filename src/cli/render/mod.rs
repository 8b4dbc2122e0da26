//! `etcdha render`: the files that etcdha would install, for those who install them by themselves.

pub(super) mod frontend;
pub(super) mod kubeadm;
mod member;
pub(super) mod static_pod;
pub(super) mod systemd;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Make the files for etcd, kubeadm or a load balancer
#[derive(Args, Debug)]
pub(super) struct RenderArgs {
    #[command(subcommand)]
    command: RenderCommand,
}

#[derive(Debug, Subcommand)]
enum RenderCommand {
    StaticPod(Box<static_pod::EtcdArgs>),
    Systemd(Box<systemd::SystemdArgs>),
    Kubeadm(Box<kubeadm::ConfigArgs>),
    Frontend(Box<frontend::WriteArgs>),
}

pub(super) fn run(args: &RenderArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        RenderCommand::StaticPod(args) => static_pod::run(args, session, output),
        RenderCommand::Systemd(args) => systemd::run(args, session, output),
        RenderCommand::Kubeadm(args) => kubeadm::run(args, session, output),
        RenderCommand::Frontend(args) => frontend::run(args, session, output),
    }
}
