//! `etcdha bundle inspect`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_formats::bundle::Bundle;
use etcdha_workflow::bundle::{OpenedBundle, open};
use serde::Serialize;

use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, sanitize};

/// Check a bundle and list what it holds
///
/// Example:
///   $ etcdha bundle inspect bundles/prod-m2.tar.gz
///
/// Exit codes: 0 it is valid, 1 it can't be read, 3 it is damaged or its certificates are not valid
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct InspectArgs {
    #[command(flatten)]
    source: SourceArgs,
}

/// The bundle to open.
#[derive(Args, Debug)]
pub(super) struct SourceArgs {
    /// The bundle
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,

    /// Secret key that it is encrypted to, as age-keygen writes it; mode 0600
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    identity: Option<PathBuf>,

    /// Refuse it unless it has this digest, as bundle create printed it
    #[arg(long, value_name = "HEX", help_heading = "Target")]
    sha256: Option<String>,
}

impl SourceArgs {
    pub(super) fn open(&self) -> Result<OpenedBundle, CliError> {
        Ok(open(
            &self.file,
            self.identity.as_deref(),
            self.sha256.as_deref(),
        )?)
    }
}

impl Report for v1::Bundle {
    const KIND: &'static str = "Bundle";

    fn document(&self) -> impl Serialize {
        self
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "Bundle of {} in cluster {}",
            self.node,
            sanitize(&self.cluster)
        ));
        page.line(format!(
            "SHA-256 {}",
            self.sha256.as_deref().unwrap_or_default()
        ));
        page.blank();
        let mut table = Table::new(["FILE", "MODE", "WRITTEN BY"]).wide(["SHA-256"]);
        for file in &self.files {
            let by = if file.preview {
                "member add"
            } else {
                "bundle apply"
            };
            table.row([
                sanitize(&file.path).into_owned(),
                file.mode.clone(),
                by.to_owned(),
                file.sha256.clone(),
            ]);
        }
        page.table(&table);
        print_next_commands(self, page);
    }
}

pub(super) fn print_next_commands(bundle: &v1::Bundle, page: &mut Page) {
    if !bundle.next.is_empty() {
        page.blank();
        page.line(format!("Then, on {}:", bundle.node));
    }
    for command in &bundle.next {
        page.line(format!("  {}", sanitize(command)));
    }
}

pub(super) fn describe(bundle: Bundle, file: &Path, sha256: Option<String>) -> v1::Bundle {
    let files = bundle.files.iter().map(|file| v1::BundleFile {
        path: file.path.display().to_string(),
        mode: format!("{:04o}", file.mode),
        sha256: file.sha256(),
        preview: file.is_preview,
    });
    v1::Bundle {
        file: file.display().to_string(),
        sha256,
        files: files.collect(),
        cluster: bundle.cluster,
        node: bundle.node.to_string(),
        next: bundle.next,
    }
}

pub(super) fn run(args: &InspectArgs, output: &Output) -> Outcome {
    let opened = args.source.open()?;
    output.emit(&describe(
        opened.bundle,
        &args.source.file,
        Some(opened.sha256),
    ))?;
    Ok(ExitCode::Done)
}
