//! The etcdha that units start on a host, and whether it has to be installed there first.
//!
//! Invariant: only a regular file at `/usr/local/bin/etcdha` is ever replaced, or at
//! `/opt/bin/etcdha` where that directory is read-only. A program elsewhere, or behind a link,
//! belongs to a package or to the operator.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat::{self, FileKind};
use etcdha_host::{program, systemd};
use etcdha_model::{NodeName, RefusalId};
use etcdha_steps::InstallProgram;

use crate::Refusal;

/// The program on a host.
pub const BINARY_ON_HOST: &str = "/usr/local/bin/etcdha";

/// Where the Debian package installs it.
pub const PACKAGED: &str = "/usr/bin/etcdha";

/// Where it goes on a host with a read-only `/usr`. Flatcar keeps Kubernetes there, too.
pub const OUTSIDE_USR: &str = "/opt/bin/etcdha";

/// What a host has at the path that a unit names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostProgram {
    /// This build, or a program that can't be compared because the host is only mounted.
    Present,
    /// Another build, which is not ours to replace, or can't be replaced.
    Other {
        /// Where this build could be installed.
        own_path: &'static str,
    },
    /// Nothing, and the file system is read-only.
    ReadOnly,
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

    /// Refuses a program that is missing and can't be installed.
    pub(crate) fn ensure_installable(&self, node: &NodeName, path: &Path) -> Result<(), Refusal> {
        if *self != Self::ReadOnly {
            return Ok(());
        }
        let what = format!(
            "{node}: etcdha can't be copied to {}, because that file system is read-only",
            path.display()
        );
        let directory = path.parent().unwrap_or(path).display();
        let fix = format!("on {node}: make {directory} writable, or put etcdha there yourself");
        Err(Refusal::new(RefusalId::HostUnfit, what, fix))
    }

    /// Returns what the operator should know about it.
    pub(crate) fn note(&self, path: &Path) -> Option<String> {
        let path = path.display();
        match self {
            Self::Present | Self::Install(_) | Self::ReadOnly => None,
            Self::Other { own_path } => Some(format!(
                "{path} is a different build from this one, and stays; to install this one: --binary \
                 {own_path}"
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
        own_path(node)?
    }
    .into())
}

/// Returns the path at which etcdha installs itself on a host.
fn own_path(node: &Node) -> Result<&'static str, FileError> {
    let is_read_only = node.is_read_only(Path::new(BINARY_ON_HOST))?;
    Ok(if is_read_only {
        OUTSIDE_USR
    } else {
        BINARY_ON_HOST
    })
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
    if replaces.as_ref() == Some(&sha256) {
        return Ok(HostProgram::Present);
    }
    let own_path = own_path(node)?;
    let is_ours = path == Path::new(own_path) && kind == Some(FileKind::File);
    let is_read_only = node.is_read_only(path)?;
    Ok(match kind {
        None if is_read_only => HostProgram::ReadOnly,
        Some(_) if is_read_only || !is_ours => HostProgram::Other { own_path },
        _ => HostProgram::Install(InstallProgram {
            path: path.to_owned(),
            sha256,
            replaces,
        }),
    })
}
