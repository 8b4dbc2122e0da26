//! `etcdha node prepare`.

use clap::Args;
use etcdha_model::NodeName;

use etcdha_workflow::node;

use etcdha_workflow::node::prepare::{observe, plan};

use crate::cli::args::ChangeArgs;
use crate::cli::change::{Change, Changed, Scope, StateArgs};
use crate::cli::cluster_source::{ensure_known_nodes, load_optional, no_file};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Prepare hosts for Kubernetes: kernel modules, settings, swap and names
///
/// Fixes what `etcdha node check` finds in the kernel and in /etc/hosts. The changes persist across
/// reboots. On hosts that run no pods, the kernel is left alone. Run it before kubeadm init or
/// join. All hosts are changed in parallel. `etcdha undo` reverts everything; so does
/// `etcdha node clean`, once a host has left the cluster.
///
/// Swap stays on if the kubelet allows it. A link with routes from IPv6 router advertisements gets
/// accept_ra=2 before forwarding is turned on. /etc/hosts gets only names of nodes that the host
/// can't resolve, never extraNames.
///
/// Examples:
///   $ etcdha node prepare --dry-run
///   $ etcdha node prepare m2 m3
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct PrepareArgs {
    /// Nodes of the cluster file [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeName>,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
}

pub(super) fn run(args: &PrepareArgs, session: &Session, output: &Output) -> Outcome {
    let spec = load_optional(session)?.ok_or_else(no_file)?;
    ensure_known_nodes(&args.nodes, &spec)?;
    let is_selected = |name: &NodeName| args.nodes.is_empty() || args.nodes.contains(name);
    let selected = spec
        .members
        .iter()
        .filter(|member| is_selected(&member.name));
    node::identity::ensure(&spec, selected)?;
    let hosts = observe(&spec, &args.nodes).map_err(CliError::from)?;
    let change = Change {
        plan: plan(&spec, &hosts).map_err(CliError::refusal)?,
        args: args.change,
        run: &session.run,
        scope: Scope::cluster(&spec).and("nodes"),
    };
    let notes = change.plan.notes.clone();
    let context = spec.context_for(&change.plan);
    match block_on(change.run_and_report(context, output))?? {
        Changed::DryRun => {}
        Changed::Nothing if !notes.is_empty() => notes.iter().for_each(|note| output.warn(note)),
        Changed::Nothing => output.note("Nothing to do: the hosts are prepared."),
        Changed::Applied(_) => output.note("Next: etcdha node check"),
    }
    Ok(ExitCode::Done)
}
