//! Finds the cluster file for a restore: the operator's own, or else the backup's.

use std::path::Path;

use etcdha_host::files;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_model::{ClusterSpec, file_text};
use etcdha_planner::commands::restore::rebuild::{ClusterFileContents, NewHost, with_hosts};

use crate::config::file::{ClusterFile, ClusterFileError, DEFAULT_PATHS, parse_cluster_file};

/// The cluster file as it is going to be.
#[derive(Clone, Debug)]
pub struct RebuildFile {
    pub file: ClusterFile,
    pub contents: ClusterFileContents,
}

impl RebuildFile {
    /// Takes the operator's file, or else the backup's. If `hosts` are named, they replace its etcd
    /// members. Returns `None` if there is neither file.
    ///
    /// # Errors
    /// The file can't be read, or is invalid with these hosts.
    pub fn choose(
        own: Option<ClusterFile>,
        backup: Option<&OpenedFiles>,
        hosts: &[NewHost],
    ) -> Result<Option<Self>, ClusterFileError> {
        let on_disk = own.as_ref().map(|own| files::read(&own.path)).transpose()?;
        let Some(bytes) = on_disk.as_deref().or_else(|| backup?.cluster_file()) else {
            return Ok(None);
        };
        let mut file = match own {
            Some(own) => own,
            None => parse_cluster_file(Path::new(DEFAULT_PATHS[0]), bytes)?,
        };
        let mut text = file_text(bytes);
        // This parse leaves relative paths as they are written.
        if let Ok(written) = ClusterSpec::parse(&text)
            && let Some(changed) = with_hosts(written.spec, hosts)
        {
            text = changed.render_short();
            file = parse_cluster_file(&file.path, text.as_bytes())?;
        }
        Ok(Some(Self {
            file,
            contents: ClusterFileContents { text, on_disk },
        }))
    }
}
