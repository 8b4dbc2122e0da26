//! `etcdha apiserver`: which etcd the kube-apiservers use.

mod repoint;
mod roll;
mod rollback;
mod status;

use clap::{Args, Subcommand};
pub(in crate::cli) use repoint::EtcdFileArgs;
pub(in crate::cli) use roll::{Row, parse_wait, rows};
pub(in crate::cli) use status::{apiserver_tables, json_apiserver, json_lease};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Show and change which etcd the kube-apiservers use
#[derive(Args, Debug)]
pub(super) struct ApiserverArgs {
    #[command(subcommand)]
    command: ApiserverCommand,
}

#[derive(Debug, Subcommand)]
enum ApiserverCommand {
    Repoint(Box<repoint::RepointArgs>),
    Rollback(Box<rollback::RollbackArgs>),
    Status(Box<status::StatusArgs>),
}

pub(super) fn run(args: &ApiserverArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ApiserverCommand::Repoint(args) => repoint::run(args, session, output),
        ApiserverCommand::Rollback(args) => rollback::run(args, session, output),
        ApiserverCommand::Status(args) => status::run(args, session, output),
    }
}
