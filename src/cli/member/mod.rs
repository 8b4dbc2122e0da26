//! `etcdha member`: cluster membership.

mod add;
mod common;
mod list;
mod phases;
mod remove;
mod replace;
mod roles;
mod row;
mod update;

use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use clap::{Args, Subcommand};
pub(super) use common::change_request;
pub(super) use common::{CommonArgs, ExistingArgs, ProgramArgs};
use etcdha_model::request::{Request, WorkflowRequest};
pub(super) use remove::clean_hosts;
pub(super) use row::{address, json_member};

use super::error::Outcome;
use super::maintenance::restart;
use super::output::Output;
use super::session::Session;

/// List, add, remove, replace and restart etcd's members
#[derive(Args, Debug)]
pub(super) struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
}

impl MemberArgs {
    pub(super) fn for_repair(request: &Request, call: &RepairCall<'_>) -> Result<Self, CliError> {
        let command = match request {
            Request::Add(add) => MemberCommand::Add(add::AddArgs::for_repair(add, call)?.into()),
            Request::Promote(promote) => {
                MemberCommand::Promote(roles::PromoteArgs::for_repair(promote, call).into())
            }
            Request::Remove(remove) => {
                MemberCommand::Remove(remove::RemoveArgs::for_repair(remove, call).into())
            }
            Request::Replace { old, new } => {
                MemberCommand::Replace(replace::ReplaceArgs::for_repair(old, new, call)?.into())
            }
            Request::Restart { names } => {
                MemberCommand::Restart(restart::RestartArgs::for_repair(names, call).into())
            }
            Request::Workflow(WorkflowRequest::UpdateMember { name, .. }) => {
                MemberCommand::Update(update::UpdateArgs::for_repair(name, call)?.into())
            }
            _ => return Err(call.unsupported()),
        };
        Ok(Self { command })
    }
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    List(list::ListArgs),
    Add(Box<add::AddArgs>),
    Remove(Box<remove::RemoveArgs>),
    Replace(Box<replace::ReplaceArgs>),
    Restart(Box<restart::RestartArgs>),
    Update(Box<update::UpdateArgs>),
    Promote(Box<roles::PromoteArgs>),
    MoveLeader(Box<roles::MoveLeaderArgs>),
}

pub(super) fn run(args: &MemberArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        MemberCommand::Add(args) => add::run(args, session, output),
        MemberCommand::List(args) => list::run(args, session, output),
        MemberCommand::MoveLeader(args) => roles::move_leader(args, session, output),
        MemberCommand::Promote(args) => roles::promote(args, session, output),
        MemberCommand::Remove(args) => remove::run(args, session, output),
        MemberCommand::Replace(args) => replace::run(args, session, output),
        MemberCommand::Restart(args) => restart::run(args, session, output),
        MemberCommand::Update(args) => update::run(args, session, output),
    }
}
