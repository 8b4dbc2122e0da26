//! The etcdha that units start on a host, and whether it has to be installed there first.
//!
//! Invariant: only a regular file at `/usr/local/bin/etcdha` is ever replaced. A program elsewhere,
//! or behind a link, belongs to a package or to the operator.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat::{self, FileKind};
use etcdha_host::{program, systemd};
use etcdha_plan::InstallProgram;

use crate::frontend::files::BINARY_ON_HOST;

/// Where the Debian package installs it.
pub const PACKAGED: &str = "/usr/bin/etcdha";

/// What a host has at the path that a unit names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostProgram {
    /// This build, or a program that can't be compared because the host is only mounted.
    Present,
    /// Another build, which is not ours to replace.
    Other,
    /// Nothing or another build, and this step installs the running one.
    Install(InstallProgram),
    /// Nothing, and nothing is copied because it is unknown what would run there.
    Missing,
}

impl HostProgram {
    /// Returns the step that installs it, if one is needed.
    pub(crate) fn step(&self) -> Option<&InstallProgram> {
        match self {
            Self::Install(step) => Some(step),
            _ => None,
        }
    }

    /// Returns what the operator should know about it.
    pub(crate) fn note(&self, path: &Path) -> Option<String> {
        let path = path.display();
        match self {
            Self::Present | Self::Install(_) => None,
            Self::Other => Some(format!(
                "{path} is a different build from this one, and stays; to install this one: --binary \
                 {BINARY_ON_HOST}"
            )),
            Self::Missing => Some(format!(
                "{path} is missing: copy etcdha there before you start the unit"
            )),
        }
    }
}

/// Returns the path for a host's units: the package's program if it is installed.
///
/// # Errors
/// The host can't be read.
pub fn default_path(node: &Node) -> Result<PathBuf, FileError> {
    let is_packaged = stat::is_file(node.path(PACKAGED))?;
    Ok(if is_packaged {
        PACKAGED
    } else {
        BINARY_ON_HOST
    }
    .into())
}

/// Compares the program at `path` with the running one.
///
/// # Errors
/// One of them can't be read.
pub(crate) fn observe(node: &Node, path: &Path) -> Result<HostProgram, FileError> {
    let file = node.path(path);
    let kind = stat::link_at(&file)?.map(|found| found.kind);
    let running = if systemd::is_controllable(&node.host)? {
        program::digest(node.path(program::RUNNING))?
    } else {
        None
    };
    let Some(sha256) = running else {
        return Ok(kind.map_or(HostProgram::Missing, |_| HostProgram::Present));
    };
    let replaces = program::digest(&file)?;
    let is_ours = path == Path::new(BINARY_ON_HOST) && kind == Some(FileKind::File);
    Ok(if replaces.as_ref() == Some(&sha256) {
        HostProgram::Present
    } else if kind.is_none() || is_ours {
        HostProgram::Install(InstallProgram {
            path: path.to_owned(),
            sha256,
            replaces,
        })
    } else {
        HostProgram::Other
    })
}
