//! `etcdha snapshot extract`.

use std::path::PathBuf;

use clap::Args;
use etcdha_model::counted;
use etcdha_workflow::snapshot::files::{EXTRACTED_SNAPSHOT, ensure_new, extract};
use serde::Serialize;

use super::selection::Purpose;
use super::source::{self, SourceArgs};
use crate::cli::args::is_stdout;
use crate::cli::error::{CliError, Outcome};
use crate::cli::etcd::observe_error;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};
use crate::cli::session::Session;

/// Write a backup into a new directory, unpacked and decrypted
///
/// The directory gets snapshot.db, which etcdutl reads, and the files that were saved with the
/// snapshot: those of an etcd host in etcd/, those of Kubernetes' control plane in master/, and the
/// cluster file in operator/. They include the keys of the CAs, so delete the directory when you are
/// done. `etcdha restore` does not need this command.
///
/// Example:
///   $ etcdha snapshot extract s3://etcd-backups/prod/ --identity backup.key --out extracted
///
/// Exit codes: 0 written, 3 the directory exists, 5 the backup is damaged
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ExtractArgs {
    #[command(flatten)]
    source: SourceArgs,

    /// The directory to create
    #[arg(long, value_name = "DIR", help_heading = "Target")]
    out: PathBuf,
}

impl Report for v1::SnapshotExtraction {
    const KIND: &'static str = "SnapshotExtraction";

    fn document(&self) -> impl Serialize {
        self
    }

    fn page(&self, page: &mut Page) {
        let directory = sanitize(&self.directory);
        page.line(match self.files {
            0 => format!("{directory} has {EXTRACTED_SNAPSHOT}. No files were saved with it."),
            files => format!(
                "{directory} has {EXTRACTED_SNAPSHOT} and {}, none of them encrypted.",
                counted(files, "file")
            ),
        });
    }
}

pub(super) fn run(args: &ExtractArgs, session: &Session, output: &Output) -> Outcome {
    if is_stdout(&args.out) {
        let error = CliError::usage("--out: a backup is several files, and can't be printed");
        return Err(error.fix("name a new directory"));
    }
    ensure_new(&args.out).map_err(observe_error)?;
    let opened = args.source.open(Purpose::Snapshot, session, output);
    let opened = opened.and_then(|(backups, source)| {
        Ok((source::open_best_files(&backups, &source, output)?, source))
    });
    let (files, source) = match opened {
        Ok(opened) => opened,
        Err(error) => return error.end(output),
    };
    extract(&source, files.as_ref(), &args.out).map_err(observe_error)?;
    let hosts = files.iter().flat_map(|files| files.saved.hosts.values());
    output.emit(&v1::SnapshotExtraction {
        snapshot: source.location.to_string(),
        directory: args.out.display().to_string(),
        files: hosts.map(|host| host.files.len()).sum(),
    })?;
    Ok(ExitCode::Done)
}
