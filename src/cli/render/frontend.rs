//! `etcdha render frontend`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use etcdha_engine::Context;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
use etcdha_planner::frontend_files::{FrontendKind, ProxyKind};
use etcdha_workflow::frontend::write::{
    WriteError, WriteKind, WriteRequest, obstacle, plan, rendered,
};
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::hosts::identity;

use crate::cli::args::{ChangeArgs, is_stdout};
use crate::cli::change::{Change, Changed, Results, Scope, StateArgs};
use crate::cli::cluster_source::{load_optional, no_file};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::program_path::default_program_path;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Write the files of a node's front end, of the kind you name
///
/// systemd, static-pod and privileged-pod run the front end; hosts is its block in /etc/hosts.
/// haproxy, keepalived (VRRP, beside haproxy), keepalived-lvs (IPVS on each node) and nginx are
/// alternatives, as configuration of the distribution's service or, with --image, of a static pod.
/// Only files written by etcdha are replaced.
/// `etcdha undo` reverts it.
///
/// Examples:
///   $ etcdha render frontend haproxy --node m1 --out -
///   $ etcdha render frontend keepalived --node m1 --image REGISTRY/keepalived:2.2.8
///
/// Exit codes: 0 written, or nothing to do; 2 wrong usage; 3 refused: a different file exists
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct WriteArgs {
    /// systemd, static-pod, privileged-pod, hosts, haproxy, keepalived, keepalived-lvs or nginx
    #[arg(value_enum, value_name = "KIND", hide_possible_values = true)]
    kind: Kind,

    /// The node, as the cluster file names it [default: the only one]
    #[arg(long, value_name = "NODE", help_heading = "Target")]
    node: Option<NodeName>,

    /// Image of the static pod [default: for static-pod and privileged-pod the one that scripts/image
    /// makes, for the others no pod]
    #[arg(long, value_name = "IMAGE", help_heading = "Target")]
    image: Option<String>,

    /// The path of etcdha on the node, for systemd and keepalived
    #[arg(
        long,
        value_name = "FILE",
        default_value = default_program_path(),
        help_heading = "Target"
    )]
    binary: PathBuf,

    /// The apiservers' CA, for the front end and haproxy [default: the node's
    /// /etc/kubernetes/pki/ca.crt]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    ca: Option<PathBuf>,

    /// One directory for all files, or - to print them [default: each file's path on the node]
    #[arg(long = "out", value_name = "DIR", help_heading = "Output")]
    dir: Option<PathBuf>,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    state: StateArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    #[value(name = "static-pod")]
    Pod,
    PrivilegedPod,
    #[value(name = "systemd")]
    Unit,
    Hosts,
    Haproxy,
    Keepalived,
    KeepalivedLvs,
    Nginx,
}

impl Kind {
    fn of(self) -> WriteKind {
        match self {
            Self::Pod => WriteKind::Kernel(FrontendKind::Pod),
            Self::PrivilegedPod => WriteKind::Kernel(FrontendKind::PrivilegedPod),
            Self::Unit => WriteKind::Kernel(FrontendKind::Unit),
            Self::Hosts => WriteKind::Hosts,
            Self::Haproxy => WriteKind::Proxy(ProxyKind::Haproxy),
            Self::Keepalived => WriteKind::Proxy(ProxyKind::Keepalived),
            Self::KeepalivedLvs => WriteKind::Proxy(ProxyKind::KeepalivedLvs),
            Self::Nginx => WriteKind::Proxy(ProxyKind::Nginx),
        }
    }
}

pub(in crate::cli) fn run(args: &WriteArgs, session: &Session, output: &Output) -> Outcome {
    let spec = load_optional(session)?.ok_or_else(no_file)?;
    let prints = args.dir.as_deref().is_some_and(is_stdout);
    let request = WriteRequest {
        spec: &spec,
        member: node(&spec, args.node.as_ref())?,
        kind: args.kind.of(),
        image: args.image.as_deref(),
        binary: absolute(&args.binary)?,
        ca: args.ca.as_deref(),
        directory: args.dir.as_deref().filter(|path| !is_stdout(path)),
    };
    if args.dir.is_none() && !prints {
        identity::ensure(&spec, [request.member])?;
    }
    let files = rendered(&request).map_err(write_error)?;
    if !prints && let Some(obstacle) = obstacle(&request)? {
        output.warn(obstacle);
    }
    if prints {
        let one = files.len() == 1;
        for file in &files {
            if !one {
                output.raw(&format!("# {}\n", file.path.display()))?;
            }
            output.raw(&file.contents)?;
        }
        return Ok(ExitCode::Done);
    }
    let change = Change::new(
        plan(&request, files).map_err(write_error)?,
        args.change,
        session,
        Scope::local("frontend-write"),
    );
    let context = Context {
        nodes: vec![operator_node()],
        hosts: spec.hosts.clone(),
        ..Context::default()
    };
    let results = Results {
        done: "The files are written.",
        unneeded: "the files are in place already",
    };
    if let Changed::Applied(_) = block_on(change.run_and_report(context, results, output))??
        && let WriteKind::Proxy(kind) = request.kind
    {
        let next = kind.next_command(request.image.is_some());
        output.note(format!("Next, on {}: {next}", request.member.name));
    }
    Ok(ExitCode::Done)
}

/// The named member, or the only one.
fn node<'a>(spec: &'a ClusterSpec, name: Option<&NodeName>) -> Result<&'a MemberSpec, CliError> {
    let names: Vec<_> = spec
        .members
        .iter()
        .map(|member| member.name.as_str())
        .collect();
    let member = match (name, spec.members.as_slice()) {
        (Some(name), _) => spec.member(name),
        (None, [member]) => Some(member),
        (None, _) => None,
    };
    member.ok_or_else(|| {
        let what = match name {
            Some(name) => format!("the cluster file has no member {name}"),
            None => "which node is it for?".to_owned(),
        };
        CliError::usage(what).fix(format!("--node NAME, one of {}", names.join(", ")))
    })
}

fn absolute(path: &Path) -> Result<&Path, CliError> {
    let plain = |c: char| c.is_ascii_graphic() && c != '"';
    let text = path.to_string_lossy();
    if path.is_absolute() && text.chars().all(plain) {
        Ok(path)
    } else {
        Err(CliError::usage(format!(
            "{text:?} is not an absolute path in ASCII without blanks and quotes"
        ))
        .fix("name the program's path on the node, such as /usr/local/bin/etcdha"))
    }
}

fn write_error(error: WriteError) -> CliError {
    match error {
        WriteError::Refused(refusal) => CliError::refusal(refusal),
        error => CliError::from(error),
    }
}
