//! Reads the configuration of a host's etcd under systemd. Every workflow gets it from here.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::{FoundService, Node, environment_file, find_service};
use etcdha_manifest::{EtcdService, EtcdSettings};
use etcdha_model::ServiceSpec;

/// An etcd that a host is set up to run.
pub(crate) struct FoundEtcdService {
    /// Its unit.
    pub(crate) path: PathBuf,
    pub(crate) etcd: EtcdService,
    /// The required environment files that do not exist.
    pub(crate) missing_files: Vec<String>,
}

/// Reads the unit with the name of `declared`; none if the host does not have it, or it is masked.
pub(crate) fn find(node: &Node, declared: &Path) -> Result<Option<FoundEtcdService>, FileError> {
    let Some(FoundService {
        path,
        service,
        missing_files,
    }) = find_service(node, declared)?
    else {
        return Ok(None);
    };
    let mut etcd = EtcdService {
        service,
        config: None,
    };
    if let Some(config) = etcd.config_path() {
        etcd.config = node.read(&config)?;
    }
    Ok(Some(FoundEtcdService {
        path,
        etcd,
        missing_files,
    }))
}

/// Reads the declared environment file alone, which something other than systemd may pass on.
pub(crate) fn of_declared_file(
    node: &Node,
    declared: &ServiceSpec,
) -> Result<Option<EtcdService>, FileError> {
    let file = environment_file(node, &declared.environment_file)?;
    Ok(file.map(EtcdService::of_variables))
}

/// Returns the settings of the host's unit, or else of the declared environment file, and the file
/// to name in messages.
pub(crate) fn settings(
    node: &Node,
    declared: &ServiceSpec,
) -> Result<Option<(PathBuf, EtcdSettings)>, FileError> {
    if let Some(found) = find(node, &declared.unit)?
        && let Ok(settings) = found.etcd.settings()
        // A package's unit that nobody has configured says nothing about the host.
        && (found.path == declared.unit || settings.contains_key("advertise-client-urls"))
    {
        let file = found.etcd.service.files.last().map(|it| it.path.clone());
        let path = found.etcd.config_path().or(file).unwrap_or(found.path);
        return Ok(Some((path, settings)));
    }
    let settings = of_declared_file(node, declared)?.and_then(|it| it.settings().ok());
    Ok(settings.map(|it| (declared.environment_file.clone(), it)))
}
