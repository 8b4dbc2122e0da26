//! `etcdha apiserver rollback`.

use clap::Args;
use etcdha_planner::request::{EtcdTlsFiles, ServerSelection};

use super::roll::{RollArgs, roll};
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Undo the last repoint, one node at a time
///
/// Puts back the manifest that each node had before its own last repoint, with the same checks as
/// `apiserver repoint`. A manifest that was changed since is left alone.
///
/// Example:
///   $ etcdha apiserver rollback --dry-run
///   $ etcdha apiserver rollback m2
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 some nodes are rolled back
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RollbackArgs {
    #[command(flatten)]
    roll: RollArgs,
}

pub(super) fn run(args: &RollbackArgs, session: &Session, output: &Output) -> Outcome {
    let target = |_: &_| ServerSelection::Previous;
    roll(&args.roll, target, EtcdTlsFiles::default(), session, output)
}
