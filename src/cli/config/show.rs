//! `etcdha config show`.

use clap::Args;

use crate::cli::cluster_source::load_offline;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Format, Output};
use crate::cli::session::Session;

/// Print the cluster as other commands see it
///
/// Examples:
///   $ etcdha config show
///   $ etcdha config show -o json
///
/// Shows all defaults, with resolved paths. The output is itself a
/// valid cluster file.
///
/// Exit codes: 0 shown, 2 there is no cluster file, or it has errors
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ShowArgs;

pub(super) fn run(session: &Session, output: &Output) -> Outcome {
    let spec = load_offline(session)?;
    let document = spec.document();
    let text = match output.format {
        Format::Json => serde_json::to_string_pretty(&document)
            .map(|text| text + "\n")
            .map_err(|error| CliError::failed("write the cluster").cause(&error)),
        _ => serde_saphyr::to_string(&serde_json::to_value(&document)?)
            .map_err(|error| CliError::failed("write the cluster").cause(&error)),
    };
    output.raw(&text?)?;
    Ok(ExitCode::Done)
}
