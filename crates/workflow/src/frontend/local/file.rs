//! Loads a node's front end configuration from its own file or from the cluster file.

use std::path::{Path, PathBuf};

use etcdha_host::files;
use etcdha_model::{ClusterSpec, Diagnostic, Frontend, SpecError, file_text};

use crate::config::file::ClusterFileError;

/// Where a file is looked for when none is named, in this order.
pub const DEFAULT_PATHS: [&str; 3] = [
    "etcdha.yaml",
    "/etc/etcdha/frontend/frontend.yaml",
    "/etc/etcdha/etcdha.yaml",
];

/// A validated front end configuration.
#[derive(Clone, Debug)]
pub struct FrontendFile {
    /// Where it was read.
    pub path: PathBuf,
    /// What it declares.
    pub frontend: Frontend,
    pub warnings: Vec<Diagnostic>,
}

/// Reads the named file, of kind `Frontend` or `Cluster`, or else the first one at the default
/// paths.
///
/// # Errors
/// As for the cluster file; a missing named file is an error.
pub fn load(named: Option<&Path>) -> Result<Option<FrontendFile>, ClusterFileError> {
    if let Some(path) = named {
        let missing = || ClusterFileError::Missing {
            path: path.to_owned(),
        };
        return read(path)?.ok_or_else(missing).map(Some);
    }
    for default_path in DEFAULT_PATHS {
        if let Some(file) = read(Path::new(default_path))? {
            return Ok(Some(file));
        }
    }
    Ok(None)
}

/// On a worker that follows the published masters, those replace the servers of its file.
fn read(path: &Path) -> Result<Option<FrontendFile>, ClusterFileError> {
    Ok(read_as_written(path)?.map(|mut file| {
        file.frontend = super::follow::followed(path, &file.frontend).unwrap_or(file.frontend);
        file
    }))
}

fn read_as_written(path: &Path) -> Result<Option<FrontendFile>, ClusterFileError> {
    let Some(bytes) = files::read_optional(path)? else {
        return Ok(None);
    };
    let path = path.to_owned();
    match parse_either(&file_text(&bytes)) {
        Ok((frontend, warnings)) => Ok(Some(FrontendFile {
            path,
            frontend,
            warnings,
        })),
        Err(error) => Err(ClusterFileError::Invalid { path, error }),
    }
}

/// Parses either kind of file. A cluster file's warnings are dropped: they concern more than the
/// front end.
fn parse_either(text: &str) -> Result<(Frontend, Vec<Diagnostic>), SpecError> {
    if Frontend::is_frontend_file(text) {
        let checked = Frontend::parse(text)?;
        return Ok((checked.frontend, checked.warnings));
    }
    let checked = ClusterSpec::parse(text)?;
    Ok((checked.spec.node_frontend(), Vec::new()))
}
