//! Writes packages to an archive.

use std::io::{self, BufWriter};
use std::path::Path;

use etcdha_engine::Progress;
use etcdha_formats::packages::{self, Entry};
use etcdha_host::staged::StagedFile;
use etcdha_host::{program, stat};
use etcdha_model::RefusalId;

use super::{Packages, Reporting, failed};
use crate::{ObserveError, Refusal};

/// Refuses a file that exists.
///
/// # Errors
/// Refusal `file-exists`; the path can't be inspected.
pub fn ensure_absent(file: &Path) -> Result<(), ObserveError> {
    if stat::link_at(file)?.is_none() {
        return Ok(());
    }
    let what = format!("{} already exists", file.display());
    Err(Refusal::new(
        RefusalId::FileExists,
        what,
        "name another file, or remove it",
    )
    .into())
}

/// Writes a new archive, and returns its SHA-256.
///
/// # Errors
/// The file exists or can't be written.
pub fn store(
    packages: &Packages,
    file: &Path,
    progress: &dyn Fn(Progress),
) -> Result<String, ObserveError> {
    // containerd's configuration may hold a registry's password.
    let is_public = packages.index.files.iter().all(|it| it.mode & 0o004 != 0);
    let mut staged = StagedFile::begin(file, if is_public { 0o644 } else { 0o600 })?;
    let open = |entry: &Entry| {
        let contents = packages.contents.open(&entry.sha256)?;
        Ok(Reporting::new(contents, entry.size, &entry.name, progress))
    };
    let output = BufWriter::with_capacity(256 << 10, &mut staged);
    packages::write(&packages.index, open, output).map_err(failed("write", file))?;
    staged.sync()?;
    staged.commit_new()?;
    let gone = || failed("read", file)(io::ErrorKind::NotFound.into());
    Ok(program::digest(file)?.ok_or_else(gone)?)
}
