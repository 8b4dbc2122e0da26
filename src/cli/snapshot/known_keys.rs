//! Lets this machine remember the keys that sign a cluster's backups.

use etcdha_workflow::Cluster;
use etcdha_workflow::snapshot::known_keys::KeyMemory;

use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::output::sanitize;
use crate::cli::session::Session;

/// Records the cluster's present keys for a later rebuild. The command has done its work by now, so a
/// failure is only a warning.
pub(in crate::cli) fn remember_keys(spec: &Cluster, session: &Session) {
    let remember = || {
        if let Some(file) = cluster_source::read(session)? {
            KeyMemory::of(&file.path, session.run.state()).update(spec)?;
        }
        Ok::<_, CliError>(())
    };
    if let Err(error) = remember() {
        session.output().warn(sanitize(&format!(
            "the keys that sign the backups are not recorded for a rebuild: {}",
            error.one_line()
        )));
    }
}
