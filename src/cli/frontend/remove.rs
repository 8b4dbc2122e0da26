//! `etcdha frontend remove`.

use clap::Args;

use super::clean::{self, CleanArgs};
use super::install::{self, InstallArgs};
use super::on_nodes::NodeSelection;
use crate::cli::error::{CliError, Outcome};
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Remove the front end from the nodes of the cluster file, or from this host
///
/// Removes the static pod or unit, the block in /etc/hosts, virtual services, routes, the nftables
/// table, the boot settings, the node's file and its state. Connections through the virtual address
/// end. Kernel parameters keep their present values, because others may rely on them. If you have
/// started `frontend run` by hand, stop it first.
///
/// Examples:
///   $ etcdha frontend remove --dry-run
///   $ etcdha frontend remove w1 w2
///   $ etcdha frontend remove --this-host --vip 169.254.247.1
///
/// Exit codes: 0 nothing is left, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RemoveArgs {
    #[command(flatten)]
    nodes: NodeSelection,

    /// Remove it from the host that this command runs on, which needs no cluster file
    #[arg(long, conflicts_with = "names", help_heading = "Target")]
    this_host: bool,

    #[command(flatten)]
    local: CleanArgs,
}

pub(super) fn run(args: &RemoveArgs, session: &Session, output: &Output) -> Outcome {
    if args.this_host {
        return clean::run(&args.local, session, output);
    }
    if args.local.target.has_flags() {
        return Err(CliError::usage(
            "--vip, --plane and --scheduler describe this host's front end",
        )
        .fix("add --this-host, or leave them out"));
    }
    let removal = InstallArgs::removal(
        args.nodes.clone(),
        args.local.change,
        args.local.state.clone(),
    );
    install::run(&removal, session, output)
}
