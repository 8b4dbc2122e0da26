//! A path together with the host that it is on.

use std::ffi::OsStr;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_model::node_path;
use serde::de::DeserializeOwned;

use crate::files::FileError;
use crate::remote::{RemoteHost, Request};

/// A file on any host, as the functions of this crate take it. It shows as `m1:/etc/hosts` if the
/// host is reached by ssh. A plain `&Path` converts to a file of this machine.
///
/// There is no conversion back, so that `std::fs` never mistakes this machine's files for a host's:
///
/// ```compile_fail,E0277
/// let path = etcdha_host::Host::Local.path("/etc/hosts");
/// std::fs::read(&path);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPath {
    remote: Option<Arc<RemoteHost>>,
    /// The path on the remote host if there is one, else on this machine.
    path: PathBuf,
}

impl HostPath {
    pub(crate) fn on(remote: Option<&Arc<RemoteHost>>, path: impl Into<PathBuf>) -> Self {
        Self {
            remote: remote.cloned(),
            path: path.into(),
        }
    }

    /// Another path on the same machine.
    pub(crate) fn with_path(&self, path: impl Into<PathBuf>) -> Self {
        Self::on(self.remote.as_ref(), path)
    }

    /// As [`Path::join`].
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        self.with_path(self.path.join(name))
    }

    /// As [`Path::parent`].
    pub fn parent(&self) -> Option<Self> {
        Some(self.with_path(self.path.parent()?))
    }

    /// As [`Path::ancestors`].
    pub fn ancestors(&self) -> impl Iterator<Item = Self> + '_ {
        self.path.ancestors().map(|path| self.with_path(path))
    }

    /// As [`Path::file_name`].
    pub fn file_name(&self) -> Option<&OsStr> {
        self.path.file_name()
    }

    /// As [`Path::with_file_name`].
    pub fn with_file_name(&self, name: impl AsRef<OsStr>) -> Self {
        self.with_path(self.path.with_file_name(name))
    }

    /// The rest of this path, if it is below `base` on the same machine.
    pub fn strip_prefix(&self, base: &Self) -> Option<&Path> {
        let rest = self.path.strip_prefix(&base.path).ok();
        rest.filter(|_| self.remote == base.remote)
    }

    /// The connection and the path on that host, for a host that is reached by ssh.
    pub fn remote(&self) -> Option<(&Arc<RemoteHost>, &Path)> {
        Some((self.remote.as_ref()?, &self.path))
    }

    /// The path on this machine, for work that can't be done through an agent.
    ///
    /// # Errors
    /// The file is on a host that is reached by ssh.
    pub fn local(&self) -> Result<&Path, FileError> {
        if self.remote.is_none() {
            return Ok(&self.path);
        }
        let reason = "it is on another host: run etcdha there, or copy it here";
        Err(self.error("read", io::Error::other(reason)))
    }

    /// The form for messages, reports and receipts. [`crate::Hosts::resolve`] reads it back.
    pub fn shown(&self) -> PathBuf {
        match &self.remote {
            Some(remote) => remote.shown(&self.path),
            None => self.path.clone(),
        }
    }

    /// An error about this file.
    pub fn error(&self, action: &'static str, source: io::Error) -> FileError {
        FileError {
            action,
            path: self.shown(),
            source,
        }
    }

    /// The path as the machine that holds the file sees it.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Has the agent do an operation, or does it here.
    pub(crate) fn dispatch<T: DeserializeOwned>(
        &self,
        request: impl FnOnce(PathBuf) -> Request,
        local: impl FnOnce(&Path) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        match &self.remote {
            Some(remote) => Ok(remote.request(&request(self.path.clone()), &[])?.0),
            None => local(&self.path),
        }
    }

    /// As `dispatch`, for two paths. Fails unless both are on the same machine.
    pub(crate) fn dispatch_with<T: DeserializeOwned>(
        &self,
        other: &Self,
        request: impl FnOnce(PathBuf, PathBuf) -> Request,
        local: impl FnOnce(&Path, &Path) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        if self.remote != other.remote {
            let why = format!("{other} is on another host");
            return Err(self.error("use", io::Error::new(io::ErrorKind::CrossesDevices, why)));
        }
        self.dispatch(
            |path| request(path, other.path.clone()),
            |path| local(path, &other.path),
        )
    }
}

impl<P: AsRef<Path> + ?Sized> From<&P> for HostPath {
    /// A path such as `m1:/etc/hosts` is not this machine's, so every operation on it fails.
    fn from(path: &P) -> Self {
        match node_path(path.as_ref()) {
            Some((name, path)) => Self::on(Some(&RemoteHost::not_connected(name.as_str())), path),
            None => Self::on(None, path.as_ref()),
        }
    }
}

impl From<PathBuf> for HostPath {
    fn from(path: PathBuf) -> Self {
        Self::from(&path)
    }
}

impl From<&Self> for HostPath {
    fn from(path: &Self) -> Self {
        path.clone()
    }
}

impl fmt::Display for HostPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shown().display().fmt(f)
    }
}
