//! Finds out before the first change whether a command will be able to edit the cluster file.

use std::path::Path;

use etcdha_host::files;
use etcdha_model::RefusalId;

use crate::Refusal;

/// Refuses if this user can't replace the cluster file at `path`.
///
/// # Errors
/// `cluster-file-read-only`.
pub(crate) fn ensure_writable(path: &Path) -> Result<(), Refusal> {
    files::ensure_replaceable(path).map_err(|error| {
        let what = format!(
            "this change must be recorded in the cluster file {}, and etcdha can't {error}: {}",
            path.display(),
            error.source
        );
        let fix = "make the file and its directory writable for this user, or name a copy that is: \
                   -c FILE";
        Refusal::new(RefusalId::ClusterFileReadOnly, what, fix)
    })
}
