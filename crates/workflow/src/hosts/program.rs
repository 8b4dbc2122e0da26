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
use etcdha_inventory::node_setup::{BINARY_ON_HOST, HostProgram, OUTSIDE_USR, PACKAGED};
use etcdha_steps::InstallProgram;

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
