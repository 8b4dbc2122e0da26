//! `etcdha member`: cluster membership.

mod add;
mod common;
mod list;
mod phases;
mod remove;
mod replace;
mod resize;
mod roles;
mod row;
mod update;

use clap::{Args, Subcommand};
pub(super) use common::change_request;
pub(super) use common::{CommonArgs, ExistingArgs, ProgramArgs};
pub(super) use remove::clean_hosts;
pub(super) use resize::{GrowArgs, ShrinkArgs, grow, shrink};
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
