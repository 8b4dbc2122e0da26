//! `etcdha frontend install`.

use std::path::{Path, PathBuf};

use clap::Args;

use super::told;
use crate::cli::args::{ChangeArgs, GlobalArgs};
use crate::cli::change::{Change, Changed, Scope, StateArgs};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::installed::usual_program;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::model::NodeName;
use crate::ops::frontend::{drains_file, load_drains};
use crate::ops::frontend_files::{FrontendKind, IMAGE};
use crate::ops::frontend_install::{
    InstallRequest, ObservedNode, observe, plan, plan_removal, this_host, this_host_holds,
    with_own_file,
};
use crate::ops::host_identity;
use crate::ops::node_files::local_node;
use crate::plan::World;

/// Install the front end on the nodes of the cluster file, or remove it
///
/// On a worker, it writes the configuration, the CA, kernel settings, the endpoint's name in
/// /etc/hosts, and the static pod or unit that runs the front end. On a control plane node, the
/// endpoint's name resolves to the node itself. Run it before `kubeadm join`, and again when
/// control plane nodes are added or removed. It reaches the nodes by their ssh: or root: in the
/// cluster file.
///
/// Examples:
///   $ etcdha frontend install --dry-run
///   $ etcdha frontend install --nodes w1,w2 --by unit
///   $ etcdha frontend install --remove
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct InstallArgs {
    /// How the front end runs: pod, privileged-pod or unit
    #[arg(long, value_name = "KIND", default_value = "pod", value_parser = kind, help_heading = "Target")]
    by: FrontendKind,

    /// Only these nodes of the cluster file, comma-separated
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    nodes: Vec<NodeName>,

    /// Image of the pod, as scripts/image names it
    #[arg(long, value_name = "IMAGE", default_value = IMAGE, help_heading = "Target")]
    image: String,

    /// The etcdha program on the hosts, for a unit
    #[arg(long, value_name = "FILE", default_value = usual_program(), help_heading = "Target")]
    binary: PathBuf,

    /// The apiservers' CA [default: /etc/kubernetes/pki/ca.crt of a control plane]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    ca: Option<PathBuf>,

    /// Remove the front end from the nodes
    #[arg(long, help_heading = "Behaviour")]
    remove: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
}

pub(in crate::cli) fn kind(text: &str) -> Result<FrontendKind, String> {
    let known = FrontendKind::ALL.into_iter().find(|it| it.as_str() == text);
    known.ok_or_else(|| {
        let names = FrontendKind::ALL.map(FrontendKind::as_str);
        format!("expected one of {}", names.join(", "))
    })
}

pub(super) fn run(args: &InstallArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let Some(spec) = cluster_source::load_if_there(global)? else {
        return Err(cluster_source::no_file());
    };
    cluster_source::demand_known(&args.nodes, &spec)?;
    let request = InstallRequest {
        nodes: args.nodes.clone(),
        kind: args.by,
        image: args.image.clone(),
        binary: args.binary.clone(),
        spec,
    };
    let named = |name| args.nodes.is_empty() || args.nodes.contains(name);
    let meant = request.spec.members.iter().filter(|it| named(&it.name));
    host_identity::demand(&request.spec, meant)?;
    let mut nodes = observe(&request).map_err(CliError::from)?;
    look_here(args, &request, &mut nodes)?;
    let plan = match args.remove {
        true => plan_removal(&request, &nodes),
        false => plan(&request, &nodes, ca(args.ca.as_deref())?.as_deref()),
    };
    let plan = plan.map_err(CliError::refusal)?;
    let change = Change {
        plan,
        args: args.change,
        state: &args.state.dir(),
        scope: Scope::cluster(&request.spec).and("frontend"),
    };
    let members = request.spec.members.iter();
    let world = World {
        nodes: members.map(local_node).collect(),
        ..World::default()
    };
    let next = match args.remove {
        true => "Nothing of the front end is left on these nodes.",
        false => "Next: etcdha frontend status on a node",
    };
    match block_on(change.run_and_report(world, output))?? {
        Changed::DryRun => {}
        Changed::Nothing => output.note("Nothing to do: all nodes are as they should be."),
        Changed::Applied(_) => output.note(next),
    }
    Ok(ExitCode::Done)
}

/// The kernel can be asked and changed where the node is this very host.
fn look_here(
    args: &InstallArgs,
    request: &InstallRequest,
    nodes: &mut [ObservedNode],
) -> Result<(), CliError> {
    let is_meant = |node: &ObservedNode| args.nodes.is_empty() || args.nodes.contains(&node.name);
    let frontend = request.spec.node_frontend();
    let here = nodes
        .iter_mut()
        .filter(|node| is_meant(node) && node.root.as_deref() == Some(Path::new("/")));
    for node in here {
        node.here = Some(match args.remove {
            true => {
                let frontend = with_own_file(&frontend, node);
                this_host_holds(&frontend).map_err(told)?.0
            }
            // What is refused for want of a virtual address is refused for all nodes.
            false if frontend.services.is_empty() => return Ok(()),
            false => {
                let drains = drains_file(&args.state.dir());
                let drains = load_drains(&drains).map_err(CliError::from)?;
                block_on(this_host(&frontend, drains))?.map_err(told)?
            }
        });
    }
    Ok(())
}

fn ca(path: Option<&Path>) -> Result<Option<String>, CliError> {
    let text = path.map(std::fs::read_to_string).transpose();
    text.map_err(|error| {
        let path = path.unwrap_or(Path::new("")).display();
        CliError::usage(format!("--ca {path} can't be read")).cause(&error)
    })
}
