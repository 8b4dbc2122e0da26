//! `etcdha kept-program`: the hidden command that starts a supervised child, see
//! `etcdha_host::process`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use etcdha_host::process::exec_supervised;

use super::error::{CliError, Outcome};

/// Exec a program that ends when its parent run does; for internal use by etcdha
#[derive(Args, Debug)]
pub(super) struct SupervisedChildArgs {
    /// Ask it to terminate when the parent ends, instead of killing it
    #[arg(long)]
    gently: bool,

    /// Process id of the parent run
    parent: u32,

    /// The program
    program: PathBuf,

    /// Its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

pub(super) fn run(args: &SupervisedChildArgs) -> Outcome {
    let error = exec_supervised(args.parent, &args.program, &args.words, args.gently);
    Err(CliError::from(error))
}
