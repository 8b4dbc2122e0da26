//! Compression and encryption flags, shared by the commands that save a snapshot.

use std::path::PathBuf;

use clap::Args;
use etcdha_formats::snapshot::packing::{Compression, PackOptions, Recipient};

use crate::cli::error::CliError;
use crate::cli::recipients::from_flags;

/// How the snapshot is stored. Commands that read it decode it automatically.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Compression and encryption")]
pub(super) struct PackArgs {
    /// Compress it: zstd, gzip, or with a level, such as zstd:19 or gzip:9
    #[arg(long, value_name = "METHOD")]
    pub(super) compress: Option<Compression>,

    /// Encrypt it to this age recipient (age1…), which is public; may be repeated
    #[arg(long, value_name = "AGE1…")]
    pub(super) recipient: Vec<Recipient>,

    /// Encrypt it to the age recipients in this file, one per line
    #[arg(long, value_name = "FILE")]
    pub(super) recipients_file: Option<PathBuf>,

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
}
