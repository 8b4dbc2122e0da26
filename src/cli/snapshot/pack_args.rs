//! Compression and encryption flags, shared by the commands that save a snapshot.

use std::path::PathBuf;

use clap::Args;
use etcdha_formats::snapshot::packing::{Compression, PackOptions, Recipient};

use etcdha_model::request::SnapshotRequest;
use etcdha_model::{BackupSpec, SnapshotLocation};
use etcdha_planner::commands::schedule::declared_encoding;

use crate::cli::error::CliError;
use crate::cli::recipients::from_flags;

/// How the snapshot is stored. Commands that read it decode it automatically.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Compression and encryption")]
pub(super) struct PackArgs {
    /// Compress it: zstd, gzip, or with a level, such as zstd:19 or gzip:9
    #[arg(long, value_name = "METHOD")]
    pub(super) compress: Option<Compression>,

    /// Encrypt it to this age recipient (age1…), which is public; may be repeated [default:
    /// backup.recipients of the cluster file]
    #[arg(long, value_name = "AGE1…")]
    pub(super) recipient: Vec<Recipient>,

    /// Encrypt it to the age recipients in this file, one per line
    #[arg(long, value_name = "FILE")]
    pub(super) recipients_file: Option<PathBuf>,

    /// Don't encrypt it, although it goes to an S3 store or the cluster file has recipients
    #[arg(long, conflicts_with_all = ["recipient", "recipients_file"])]
    unencrypted: bool,

    /// Temporary directory for snapshots that go to a store [default: $TMPDIR, else /var/tmp]
    #[arg(long, value_name = "DIR")]
    pub(super) scratch: Option<PathBuf>,
}

impl PackArgs {
    /// Returns the compression and encryption that these flags select.
    ///
    /// # Errors
    /// The recipients file can't be read or does not contain recipients. Exit 2.
    pub(super) fn packing(&self) -> Result<PackOptions, CliError> {
        Ok(PackOptions {
            compression: self.compress,
            recipients: from_flags(&self.recipient, self.recipients_file.as_deref())?,
        })
    }

    /// Like [`PackArgs::packing`], with the declared recipients unless a flag says otherwise.
    ///
    /// # Errors
    /// Also if one of the `places` is a store that would get the data unencrypted and unasked. Exit 2.
    pub(super) fn packing_for<'a>(
        &self,
        places: impl IntoIterator<Item = &'a SnapshotLocation>,
        declared: Option<&BackupSpec>,
    ) -> Result<PackOptions, CliError> {
        let mut options = self.packing()?;
        if self.unencrypted || !options.recipients.is_empty() {
            return Ok(options);
        }
        options.recipients = declared_packing(declared)?.recipients;
        let is_accepted = |place: &SnapshotLocation| {
            let mut accepted = declared
                .into_iter()
                .filter(|it| it.unencrypted)
                .flat_map(BackupSpec::locations);
            place.path().is_some() || accepted.any(|it| it.join("") == place.join(""))
        };
        match places.into_iter().find(|place| !is_accepted(place)) {
            Some(store) if options.recipients.is_empty() => Err(CliError::usage(format!(
                "all of etcd's data would go to {store} unencrypted"
            ))
            .fix(format!(
                "make a key with {}, and add its recipient: --recipient age1…",
                SnapshotRequest::MakeKey
            ))
            .fix("or accept that: --unencrypted")),
            _ => Ok(options),
        }
    }
}

/// Returns the compression and the recipients of `backup:`.
pub(super) fn declared_packing(declared: Option<&BackupSpec>) -> Result<PackOptions, CliError> {
    let options = declared.map(declared_encoding).transpose();
    Ok(options
        .map_err(|error| CliError::usage(error.to_string()))?
        .unwrap_or_default())
}
