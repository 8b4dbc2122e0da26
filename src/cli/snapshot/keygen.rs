//! `etcdha snapshot keygen`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_backup::key::PlannedKey;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::shell_word;
use serde::Serialize;

use super::source::source_error;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};

/// The name of the backups' key, which `init` puts beside the cluster file.
pub(in crate::cli) const BACKUP_KEY: &str = "backup.key";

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

/// A backup key in a file on this machine.
pub(in crate::cli) struct KeyFile {
    path: PathBuf,
    planned: PlannedKey,
}

/// Writes a new backup key to `path`, or reads the one that is there. It never replaces a file.
///
/// # Errors
/// The file can't be written, or it exists and is not a key.
pub(in crate::cli) fn ensure_key_file(path: &Path) -> Result<KeyFile, CliError> {
    let file = KeyFile::plan(path)?;
    file.write()?;
    Ok(file)
}

impl KeyFile {
    /// Like [`ensure_key_file`], but a new key stays in memory until [`KeyFile::write`].
    pub(super) fn plan(path: &Path) -> Result<Self, CliError> {
        Ok(Self {
            path: path.to_owned(),
            planned: PlannedKey::at(path).map_err(source_error)?,
        })
    }

    pub(super) fn write(&self) -> Result<(), CliError> {
        self.planned.write().map_err(source_error)
    }

    /// Returns the public key, as `backup.recipients` has it.
    pub(in crate::cli) fn recipient(&self) -> String {
        self.planned.key.recipient.to_string()
    }

    /// Says where the key is, and that it must be kept.
    pub(in crate::cli) fn advice(&self) -> String {
        let path = shell_word(&self.path);
        let path = sanitize(&path);
        let place = if self.planned.key.is_new {
            format!("The secret key is written to {path}.")
        } else {
            format!("{path} has a secret key already, which is kept.")
        };
        format!(
            "{place} No backup can be restored without it. Keep a copy off the cluster's hosts, \
             and keep it out of version control."
        )
    }
}

impl Report for KeyFile {
    const KIND: &'static str = "BackupKey";

    fn document(&self) -> impl Serialize {
        v1::BackupKey {
            path: self.path.display().to_string(),
            recipient: self.recipient(),
            created: self.planned.key.is_new,
        }
    }

    fn page(&self, page: &mut Page) {
        let recipient = self.recipient();
        page.line(self.advice());
        page.line(format!("Its recipient is {recipient}"));
        page.hint(format!(
            "Next: {}",
            SnapshotRequest::SaveEncrypted { recipient }
        ));
    }
}

pub(super) fn run(args: &KeygenArgs, output: &Output) -> Outcome {
    output.emit(&ensure_key_file(&args.file)?)?;
    Ok(ExitCode::Done)
}
