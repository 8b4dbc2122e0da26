//! Top-level commands of earlier releases. They keep working, and no help or message names them.
//!
//! Each runs the code of the command that its doc comment names. `etcdha help --all` lists those
//! comments.

use clap::Subcommand;

use super::error::Outcome;
use super::maintenance::{alarm, compact, defrag, release, topology};
use super::output::Output;
use super::session::Session;
use super::{apiserver, config, discover, lint, member, recover, render};

#[derive(Debug, Subcommand)]
pub(super) enum FormerCommand {
    #[command(subcommand, hide = true)]
    Alarm(Alarm),
    #[command(subcommand, hide = true)]
    Apiserver(Apiserver),
    #[command(subcommand, hide = true)]
    Cluster(Cluster),
    #[command(subcommand, hide = true)]
    Kubeadm(Kubeadm),
    #[command(subcommand, hide = true)]
    Manifest(Manifest),
    #[command(subcommand, hide = true)]
    Topology(Topology),
    /// Now: etcdha etcd compact
    #[command(hide = true)]
    Compact(Box<compact::CompactArgs>),
    /// Now: etcdha etcd defrag
    #[command(hide = true)]
    Defrag(Box<defrag::DefragArgs>),
    /// Now: etcdha etcd downgrade
    #[command(hide = true)]
    Downgrade(Box<release::DowngradeArgs>),
    /// Now: etcdha etcd upgrade
    #[command(hide = true)]
    Upgrade(Box<release::UpgradeArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Alarm {
    /// Now: etcdha etcd disarm
    Disarm(Box<alarm::DisarmArgs>),
    /// Now: etcdha status
    List(Box<alarm::ListArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Apiserver {
    /// Now: etcdha etcd repoint
    Repoint(Box<apiserver::repoint::RepointArgs>),
    /// Now: etcdha etcd repoint --servers previous
    Rollback(Box<apiserver::rollback::RollbackArgs>),
    /// Now: etcdha status
    Status(Box<apiserver::status::StatusArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Cluster {
    /// Now: etcdha member add
    Grow(Box<member::GrowArgs>),
    /// Now: etcdha recover
    Recover(Box<recover::RecoverArgs>),
    /// Now: etcdha member remove
    Shrink(Box<member::ShrinkArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Kubeadm {
    /// Now: etcdha render kubeadm
    Config(Box<render::kubeadm::ConfigArgs>),
    /// Now: etcdha discover
    Discover(Box<discover::ReadArgs>),
    /// Now: etcdha config upload
    Update(Box<config::upload::UpdateArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Manifest {
    /// Now: etcdha render static-pod
    Etcd(Box<render::static_pod::EtcdArgs>),
    /// Now: etcdha lint
    Lint(Box<lint::manifests::LintArgs>),
    /// Now: etcdha render systemd
    Systemd(Box<render::systemd::SystemdArgs>),
}

#[derive(Debug, Subcommand)]
pub(super) enum Topology {
    /// Now: etcdha etcd move
    Move(Box<topology::MoveArgs>),
}

pub(super) fn run(command: &FormerCommand, session: &Session, output: &Output) -> Outcome {
    match command {
        FormerCommand::Alarm(Alarm::Disarm(args)) => alarm::disarm(args, session, output),
        FormerCommand::Alarm(Alarm::List(args)) => alarm::list(args, session, output),
        FormerCommand::Apiserver(Apiserver::Repoint(args)) => {
            apiserver::repoint::run(args, session, output)
        }
        FormerCommand::Apiserver(Apiserver::Rollback(args)) => {
            apiserver::rollback::run(args, session, output)
        }
        FormerCommand::Apiserver(Apiserver::Status(args)) => {
            apiserver::status::run(args, session, output)
        }
        FormerCommand::Cluster(Cluster::Grow(args)) => member::grow(args, session, output),
        FormerCommand::Cluster(Cluster::Recover(args)) => recover::run(args, session, output),
        FormerCommand::Cluster(Cluster::Shrink(args)) => member::shrink(args, session, output),
        FormerCommand::Kubeadm(Kubeadm::Config(args)) => {
            render::kubeadm::run(args, session, output)
        }
        FormerCommand::Kubeadm(Kubeadm::Discover(args)) => {
            discover::read(args, false, session, output)
        }
        FormerCommand::Kubeadm(Kubeadm::Update(args)) => config::upload::run(args, session, output),
        FormerCommand::Manifest(Manifest::Etcd(args)) => {
            render::static_pod::run(args, session, output)
        }
        FormerCommand::Manifest(Manifest::Lint(args)) => lint::manifests::run(args, output),
        FormerCommand::Manifest(Manifest::Systemd(args)) => {
            render::systemd::run(args, session, output)
        }
        FormerCommand::Topology(Topology::Move(args)) => topology::run(args, session, output),
        FormerCommand::Compact(args) => compact::run(args, session, output),
        FormerCommand::Defrag(args) => defrag::run(args, session, output),
        FormerCommand::Downgrade(args) => release::downgrade(args, session, output),
        FormerCommand::Upgrade(args) => release::upgrade(args, session, output),
    }
}
