//! `etcdha config schema`.

use clap::{Args, ValueEnum};
use etcdha_model::{ClusterSpec, Frontend};

use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Format, Output};

/// Print the JSON Schema of the cluster file, or of a node's front end file
///
/// Examples:
///   $ etcdha config schema > etcdha.schema.json
///   $ etcdha config schema --of frontend > frontend.schema.json
///
/// Editors use it to complete and check the file. To name it in the file, begin with the line
/// # yaml-language-server: $schema=etcdha.schema.json
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct SchemaArgs {
    /// Which file: cluster or frontend
    #[arg(
        long,
        value_enum,
        value_name = "KIND",
        default_value = "cluster",
        hide_possible_values = true
    )]
    of: File,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum File {
    Cluster,
    Frontend,
}

pub(super) fn run(args: &SchemaArgs, output: &Output) -> Outcome {
    let schema = match args.of {
        File::Cluster => ClusterSpec::json_schema(),
        File::Frontend => Frontend::json_schema(),
    };
    let text = match output.format {
        Format::Yaml => serde_saphyr::to_string(&schema)
            .map_err(|error| CliError::failed("write the schema").cause(&error))?,
        _ => format!("{schema:#}\n"),
    };
    output.raw(&text)?;
    Ok(ExitCode::Done)
}
