//! Writes the cluster file.

use std::io;
use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_model::RefusalId;

use crate::Refusal;

/// Anybody may read it: it holds no secret.
const MODE: u32 = 0o644;

/// Writes the cluster file. An existing file is replaced only with `force`.
///
/// # Errors
/// The inner error is a refusal because the file exists; the outer one is a write error.
pub fn write_cluster_file(
    path: &Path,
    text: &str,
    force: bool,
) -> Result<Result<(), Refusal>, FileError> {
    if force {
        return files::write_atomic(path, text.as_bytes(), MODE).map(Ok);
    }
    match files::write_new(path, text.as_bytes(), MODE) {
        Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => {
            let what = format!("{} exists already", path.display());
            let fix = "--force replaces it; -c FILE writes elsewhere; --dry-run only shows";
            Ok(Err(Refusal::new(RefusalId::FileExists, what, fix)))
        }
        written => written.map(Ok),
    }
}
