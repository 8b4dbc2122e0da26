//! `etcdha render static-pod`.

use std::path::PathBuf;

use clap::Args;
use etcdha_workflow::manifest::render::{render_pod, store_pod};

use super::member::MemberChoice;
use crate::cli::args::is_stdout;
use crate::cli::cluster_source::load_offline;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Format, Output};
use crate::cli::session::Session;

/// Print the static pod of an etcd member
///
/// Contains every field that kubeadm sets. Flags and probes fit the release of etcd. The same
/// cluster file always gives the same output, so etcd restarts only if something has changed.
///
/// Examples:
///   $ etcdha render static-pod m1
///   $ etcdha render static-pod m2 --cluster-state existing --initial-members m1,m2
///   $ etcdha render static-pod m1 --out etcd.yaml
///
/// Exit codes: 0 printed or written, 2 etcd would not start with this, 3 a different file exists
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct EtcdArgs {
    #[command(flatten)]
    choice: MemberChoice,

    /// Number of this attempt to start the member; a changed manifest avoids the kubelet's back-off
    #[arg(long, value_name = "NUMBER", help_heading = "Behaviour")]
    attempt: Option<u32>,

    /// File to write (mode 0600) instead of printing
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    out: Option<PathBuf>,

    /// Overwrite an existing file that differs
    #[arg(long, requires = "out", help_heading = "Behaviour")]
    force: bool,
}

pub(in crate::cli) fn run(args: &EtcdArgs, session: &Session, output: &Output) -> Outcome {
    let spec = load_offline(session)?;
    let request = args.choice.resolve(&spec, "render static-pod")?;
    let text =
        render_pod(&request, args.attempt).map_err(|error| CliError::usage(error.to_string()))?;
    if let Some(path) = args.out.as_ref().filter(|path| !is_stdout(path)) {
        store_pod(path, &text, args.force)?.map_err(CliError::refusal)?;
        output.note(format!("Wrote {}.", path.display()));
        return Ok(ExitCode::Done);
    }
    let text = match output.format {
        Format::Json => as_json(&text)?,
        _ => text,
    };
    output.raw(&text)?;
    Ok(ExitCode::Done)
}

/// Converts the pod to JSON, which the kubelet also accepts.
fn as_json(text: &str) -> Result<String, CliError> {
    let failed = |error: &dyn std::error::Error| {
        CliError::failed("write the manifest as JSON").detail(error.to_string())
    };
    let pod: serde_json::Value =
        etcdha_model::yaml::from_str(text).map_err(|error| failed(&error))?;
    let json = serde_json::to_string_pretty(&pod).map_err(|error| failed(&error))?;
    Ok(json + "\n")
}
