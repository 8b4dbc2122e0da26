//! Reads the configuration of a host's etcd under systemd.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::{FoundService, Node, PlannedFiles, find_service, service_file};
use etcdha_host::{program, stat};
use etcdha_manifest::{EtcdService, EtcdSettings};
use etcdha_model::{EtcdVersion, ServiceSpec};

use super::files::if_readable;

/// An etcd that a host is set up to run.
pub(crate) struct FoundEtcdService {
    /// Its unit.
    pub(crate) path: PathBuf,
    pub(crate) etcd: EtcdService,
    /// The required environment files that do not exist.
    pub(crate) missing_files: Vec<String>,
    /// The program that runs, if the unit starts it through a script.
    pub(crate) program_behind_script: Option<PathBuf>,
}

impl FoundEtcdService {
    /// False for a package's unit that nobody has configured.
    pub(crate) fn is_configured(&self) -> bool {
        let flag = "advertise-client-urls".to_owned();
        self.etcd.settings().is_ok_and(|it| it.contains_key(&flag))
            || self.etcd.unresolved().contains(&flag)
    }
}

/// Reads the unit with the name of `declared`; none if the host does not have it, or it is masked.
pub(crate) fn find(node: &Node, declared: &Path) -> Result<Option<FoundEtcdService>, FileError> {
    find_planned(node.into(), declared)
}

/// Like [`find`], for the service that a host is going to have.
pub(crate) fn find_planned(
    host: PlannedFiles<'_>,
    declared: &Path,
) -> Result<Option<FoundEtcdService>, FileError> {
    let node = host.node;
    let Some(FoundService {
        path,
        service,
        missing_files,
    }) = find_service(host, declared)?
    else {
        return Ok(None);
    };
    let mut etcd = EtcdService {
        service,
        config: None,
    };
    let mut program_behind_script = None;
    if etcd.is_behind_script() {
        let command = command_in_unit(node, &etcd.service.specifiers.unit)?;
        let command = command.as_deref().and_then(<[String]>::split_first);
        if let Some((program, _)) = command {
            program_behind_script = locate(node, program)?;
        }
        let arguments = command.map(|(_, arguments)| arguments.to_vec());
        etcd.service.set_script_arguments(arguments);
    }
    if let Some(config) = etcd.config_path() {
        etcd.config = host.read(&config)?;
    }
    Ok(Some(FoundEtcdService {
        path,
        etcd,
        missing_files,
        program_behind_script,
    }))
}

/// Finds a program as a script under systemd does.
fn locate(node: &Node, program: &str) -> Result<Option<PathBuf>, FileError> {
    for directory in ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"] {
        // An absolute path replaces the directory.
        let path = Path::new(directory).join(program);
        if if_readable(stat::exists(node.path(&path)))? == Some(true) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Returns the command line of the etcd that runs in a unit's control group, if there is one.
fn command_in_unit(node: &Node, unit: &str) -> Result<Option<Vec<String>>, FileError> {
    if !node.host.can_run() {
        return Ok(None);
    }
    let suffix = format!("/{unit}");
    for process in node.processes("etcd")? {
        let path = PathBuf::from(format!("/proc/{}/cgroup", process.pid));
        let groups = if_readable(node.read(&path))?.flatten().unwrap_or_default();
        if String::from_utf8_lossy(&groups)
            .lines()
            .any(|line| line.ends_with(&suffix))
        {
            tracing::debug!(node = %node.name, unit, "the flags are taken from the process");
            return Ok(Some(process.argv));
        }
    }
    Ok(None)
}

/// Reads the declared environment file alone, which something other than systemd may pass on.
pub(crate) fn of_declared_file(
    node: &Node,
    declared: &ServiceSpec,
) -> Result<Option<EtcdService>, FileError> {
    let file = service_file(node, &declared.environment_file)?;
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
        && (found.path == declared.unit || found.is_configured())
    {
        let file = found.etcd.service.files.last().map(|it| it.path.clone());
        let path = found.etcd.config_path().or(file).unwrap_or(found.path);
        return Ok(Some((path, settings)));
    }
    let settings = of_declared_file(node, declared)?.and_then(|it| it.settings().ok());
    Ok(settings.map(|it| (declared.environment_file.clone(), it)))
}

/// The release of a unit's program; none if that is not etcd itself, as with a container.
pub(crate) fn release(node: &Node, program: &Path) -> Option<EtcdVersion> {
    if !node.host.can_run() || program.file_name()? != "etcd" {
        return None;
    }
    release_of(node, program)
}

/// The release of a program that is known to be meant as etcd, whatever its name.
pub(crate) fn release_of(node: &Node, program: &Path) -> Option<EtcdVersion> {
    // A script may ignore the flag and start a member.
    files::read_part(node.path(program), 0, 4)
        .ok()
        .filter(|it| **it == *b"\x7fELF")?;
    let text = program::version(node.path(program)).ok()??;
    let version = text
        .lines()
        .find_map(|line| line.strip_prefix("etcd Version:"))?;
    version.trim().parse().ok()
}
