//! Packages bring programs, units and container images to hosts without a network.
//!
//! [`open()`] verifies a source, [`observe()`] finds what hosts have of it, and the steps
//! read from [`Packages::contents`]. `node packages` uses [`collect()`] and [`store()`].
//!
//! Invariant: every byte is verified before the first change, and again on each host. A container
//! runtime that is in use is never replaced, and a kubelet only by an upgrade.
//!
//! A source is verified and decompressed once, into a temporary file without a name. Steps name its
//! entries by their digests.

mod collect;
mod directory;
mod observe;
mod open;
mod store;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use collect::{CollectRequest, collect};
use etcdha_engine::Progress;
pub use etcdha_formats::packages::Index;
use etcdha_formats::packages::{Contents, Entry};
use etcdha_host::files::FileError;
use etcdha_host::{interrupt, scratch};
use etcdha_model::KubernetesVersion;
use etcdha_planner::commands::node_prepare::packages::has_runtime;
pub use observe::observe;
pub use open::{Source, open};
pub use store::{ensure_absent, store};

/// Verified packages. Their temporary files have no names, and go with the last clone.
#[derive(Clone, Debug)]
pub struct Packages {
    index: Index,
    contents: Arc<Contents>,
}

impl Packages {
    /// What they hold.
    pub fn index(&self) -> &Index {
        &self.index
    }

    /// The release of their kubeadm and kubelet.
    pub fn kubernetes(&self) -> &KubernetesVersion {
        &self.index.kubernetes
    }

    /// True if they bring containerd.
    pub fn has_runtime(&self) -> bool {
        has_runtime(&self.index)
    }

    /// The complete names of their images.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        let names = self.index.images.iter().flat_map(|archive| &archive.names);
        names.map(String::as_str)
    }

    /// The value for [`etcdha_engine::Context::packages`].
    pub fn contents(&self) -> Arc<Contents> {
        Arc::clone(&self.contents)
    }

    fn spooled(index: Index, spool: File, entries: &[Entry]) -> Self {
        let mut contents = Contents::default();
        contents.add(spool, entries);
        Self {
            index,
            contents: Arc::new(contents),
        }
    }
}

/// Creates a temporary file, and returns it with its directory.
fn spool() -> Result<(File, PathBuf), FileError> {
    let directory = scratch::directory(None, Path::new(""))?;
    Ok((scratch::unnamed(&directory)?, directory))
}

fn failed(action: &'static str, path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> FileError {
    move |source| FileError {
        action,
        path: path.as_ref().to_owned(),
        source,
    }
}

/// A reader that reports its progress, and ends on a signal.
struct Reporting<'a, R> {
    inner: R,
    state: Progress,
    report: &'a dyn Fn(Progress),
}

impl<'a, R> Reporting<'a, R> {
    fn new(inner: R, total: u64, message: &str, report: &'a dyn Fn(Progress)) -> Self {
        let state = Progress {
            done: 0,
            total,
            message: message.to_owned(),
        };
        Self {
            inner,
            state,
            report,
        }
    }
}

impl<R: Read> Read for Reporting<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if interrupt::is_requested() {
            return Err(io::Error::other("interrupted"));
        }
        let length = self.inner.read(buffer)?;
        self.state.done += length as u64;
        (self.report)(self.state.clone());
        Ok(length)
    }
}
