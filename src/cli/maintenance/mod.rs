//! `etcdha etcd`, and the other commands that maintain running members.

pub(super) mod alarm;
pub(super) mod compact;
pub(super) mod defrag;
mod flow;
pub(super) mod release;
pub(super) mod restart;
mod snapshot_first;
pub(super) mod topology;

use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use clap::{Args, Subcommand};
use etcdha_model::request::Request;
pub(super) use flow::{Maintenance, RollingArgs};
pub(super) use snapshot_first::SnapshotFirst;

use super::apiserver::repoint;
use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Upgrade, defragment, compact or move etcd
#[derive(Args, Debug)]
pub(super) struct EtcdCommandArgs {
    #[command(subcommand)]
    command: EtcdCommand,
}

impl EtcdCommandArgs {
    pub(super) fn for_repair(request: &Request, call: &RepairCall<'_>) -> Result<Self, CliError> {
        let command = match request {
            Request::Repoint(request) => {
                EtcdCommand::Repoint(repoint::RepointArgs::for_repair(request, call)?.into())
            }
            Request::Defragment { .. } | Request::EndNospace => {
                EtcdCommand::Defrag(defrag::DefragArgs::for_repair(request, call).into())
            }
            _ => return Err(call.unsupported()),
        };
        Ok(Self { command })
    }
}

#[derive(Debug, Subcommand)]
enum EtcdCommand {
    Upgrade(Box<release::UpgradeArgs>),
    Downgrade(Box<release::DowngradeArgs>),
    Defrag(Box<defrag::DefragArgs>),
    Compact(Box<compact::CompactArgs>),
    Disarm(Box<alarm::DisarmArgs>),
    Repoint(Box<repoint::RepointArgs>),
    Move(Box<topology::MoveArgs>),
}

pub(super) fn run(args: &EtcdCommandArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        EtcdCommand::Upgrade(args) => release::upgrade(args, session, output),
        EtcdCommand::Downgrade(args) => release::downgrade(args, session, output),
        EtcdCommand::Defrag(args) => defrag::run(args, session, output),
        EtcdCommand::Compact(args) => compact::run(args, session, output),
        EtcdCommand::Disarm(args) => alarm::disarm(args, session, output),
        EtcdCommand::Repoint(args) => repoint::run(args, session, output),
        EtcdCommand::Move(args) => topology::run(args, session, output),
    }
}
