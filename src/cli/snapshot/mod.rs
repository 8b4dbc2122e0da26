//! `etcdha snapshot`: one file per subcommand.

mod automatic;
pub(super) mod backups;
mod before_delete;
mod drill;
mod extract;
mod inspect;
mod intact;
pub(super) mod keygen;
mod known_keys;
mod list;
pub(super) mod moment;
mod moment_args;
mod pack_args;
mod periods;
mod prune;
pub(super) mod rescue;
pub(super) mod save;
mod save_report;
mod schedule;
pub(super) mod selection;
pub(super) mod source;
mod status;
pub(super) mod store_args;
mod total_loss;
mod verify;

use crate::cli::doctor::RepairCall;
pub(super) use automatic::AutomaticSave;
pub(super) use backups::{USUAL_DIRECTORY, list_declared_stores};
use clap::{Args, Subcommand};
use etcdha_backup::inspect::SnapshotReadError;
use etcdha_backup::source::Source;
use etcdha_model::RefusalId;
use etcdha_model::request::{Backup, SnapshotRequest};
use etcdha_workflow::Refusal;
pub(super) use known_keys::remember_keys;
pub(super) use moment_args::TypedMoment;

pub(super) use save::save_unreported;
pub(super) use save_report::SavedReport;
use selection::Purpose;
use source::SourceArgs;

use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::{Output, Report};
use super::restore;
use super::session::Session;

/// Save, verify and schedule backups
#[derive(Args, Debug)]
pub(super) struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

impl SnapshotArgs {
    pub(super) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        Ok(Self {
            command: SnapshotCommand::Schedule(schedule::ScheduleArgs::for_repair(call)?),
        })
    }
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    Save(Box<save::SaveArgs>),
    Keygen(keygen::KeygenArgs),
    List(list::ListArgs),
    Status(status::StatusArgs),
    Inspect(inspect::InspectArgs),
    Verify(verify::VerifyArgs),
    Drill(Box<drill::DrillArgs>),
    Extract(Box<extract::ExtractArgs>),
    Prune(prune::PruneArgs),
    Schedule(schedule::ScheduleArgs),
    Restore(Box<restore::RestoreArgs>),
}

pub(super) fn run(args: &SnapshotArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        SnapshotCommand::Drill(args) => drill::run(args, session, output),
        SnapshotCommand::Extract(args) => extract::run(args, session, output),
        SnapshotCommand::Inspect(args) => inspect::run(args, session, output),
        SnapshotCommand::Keygen(args) => keygen::run(args, output),
        SnapshotCommand::List(args) => list::run(args, session, output),
        SnapshotCommand::Prune(args) => prune::run(args, session, output),
        SnapshotCommand::Save(args) => save::run(args, session, output),
        SnapshotCommand::Schedule(args) => schedule::run(args, session, output),
        SnapshotCommand::Restore(args) => restore::run(args, session, output),
        SnapshotCommand::Status(args) => status::run(args, session, output),
        SnapshotCommand::Verify(args) => verify::run(args, session, output),
    }
}

/// Opens the snapshot, reads it and prints the report. A damaged file counts as a problem found
/// (exit 5), not as a failure.
fn show<T, R: Report>(
    source: &SourceArgs,
    read: impl FnOnce(&Source) -> Result<T, SnapshotReadError>,
    report: impl FnOnce(T) -> R,
    session: &Session,
    output: &Output,
) -> Outcome {
    let source = match source.open(Purpose::Snapshot, session, output) {
        Ok((_, source)) => source,
        Err(open_error) => return open_error.end(output),
    };
    match read(&source) {
        Ok(found) => {
            output.emit(&report(found))?;
            Ok(ExitCode::Done)
        }
        Err(SnapshotReadError::Damaged {
            location: place,
            source,
        }) => {
            let verify = format!(
                "see all that is wrong: {}",
                SnapshotRequest::Verify(Backup::in_file(&place.to_string()))
            );
            let error = SnapshotReadError::Damaged {
                location: place,
                source,
            };
            output.error(&CliError::from(error).fix(verify));
            Ok(ExitCode::Problems)
        }
        Err(error) => Err(error.into()),
    }
}

/// Converts a refusal. One about a damaged file gets the exit code of `snapshot verify`.
pub(super) fn refused(refusal: Refusal) -> CliError {
    match refusal.id {
        RefusalId::SnapshotDamaged | RefusalId::DigestMismatch | RefusalId::DigestMissing => {
            CliError::invalid_input(refusal)
        }
        _ => CliError::refusal(refusal),
    }
}
