//! The former command for `etcdha etcd repoint --servers previous`.

use clap::Args;
use etcdha_planner::request::{EtcdTlsFiles, ServerSelection};

use super::roll::{RollArgs, roll};
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

#[derive(Args, Debug)]
pub(in crate::cli) struct RollbackArgs {
    #[command(flatten)]
    roll: RollArgs,
}

pub(in crate::cli) fn run(args: &RollbackArgs, session: &Session, output: &Output) -> Outcome {
    let target = |_: &_| ServerSelection::Previous;
    roll(&args.roll, target, EtcdTlsFiles::default(), session, output)
}
