//! `etcdha snapshot keygen`.

use std::path::PathBuf;

use clap::Args;
use etcdha_backup::key::{BackupKey, ensure_key};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::shell_word;
use serde::Serialize;

use super::source::source_error;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};

/// Make the key that backups are encrypted for, and print its recipient
///
/// The file gets mode 0600, and has the format of age-keygen. Only a restore needs it, so keep it
/// off the cluster's hosts, in a place that survives their loss. Whoever saves a backup needs only
/// the recipient, which is public. If the file exists, it is kept, and its recipient is printed.
///
/// Example:
///   $ etcdha snapshot keygen backup.key
///
/// Exit codes: 0 the file has a key, 2 it exists and is not a key
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct KeygenArgs {
    /// The file for the secret key
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

struct KeyReport<'a> {
    path: &'a PathBuf,
    key: BackupKey,
}

impl Report for KeyReport<'_> {
    const KIND: &'static str = "BackupKey";

    fn document(&self) -> impl Serialize {
        v1::BackupKey {
            path: self.path.display().to_string(),
            recipient: self.key.recipient.to_string(),
            created: self.key.is_new,
        }
    }

    fn page(&self, page: &mut Page) {
        let (path, recipient) = (shell_word(self.path), self.key.recipient);
        let path = sanitize(&path);
        page.line(if self.key.is_new {
            format!("The secret key is written to {path}. Keep it off the cluster's hosts.")
        } else {
            format!("{path} has a secret key already, which is kept.")
        });
        page.line(format!("Its recipient is {recipient}"));
        page.hint(format!(
            "Next: {}",
            SnapshotRequest::SaveEncrypted {
                recipient: recipient.to_string()
            }
        ));
    }
}

pub(super) fn run(args: &KeygenArgs, output: &Output) -> Outcome {
    let key = ensure_key(&args.file).map_err(source_error)?;
    output.emit(&KeyReport {
        path: &args.file,
        key,
    })?;
    Ok(ExitCode::Done)
}
