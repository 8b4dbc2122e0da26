//! Opens packages from a file, a directory or a URL, and verifies all of them.

use std::fmt;
use std::fs::File;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use etcdha_clients::download::{DownloadUrl, download};
use etcdha_engine::Progress;
use etcdha_formats::packages::{self, Digesting, PackagesError};
use etcdha_host::{files, stat};
use etcdha_model::request::SetupRequest;
use etcdha_model::{RefusalId, advice};

use super::{Packages, Reporting, directory, failed, spool};
use crate::{ObserveError, Refusal};

/// Where packages are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// An archive or a directory on this machine.
    Path(PathBuf),
    /// An archive on a web server.
    Url(DownloadUrl),
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" => Err("expected a file, a directory or a URL".to_owned()),
            _ if text.contains("://") => text.parse().map(Self::Url),
            _ => Ok(Self::Path(text.into())),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Url(url) => url.fmt(f),
        }
    }
}

/// Reads and verifies packages. `sha256` is the digest that an archive must have: whoever can
/// change an entry can also change the index.
///
/// # Errors
/// The source can't be read; refusals `packages-damaged` and `packages-incomplete`.
pub async fn open(
    source: &Source,
    sha256: Option<&str>,
    progress: &dyn Fn(Progress),
) -> Result<Packages, ObserveError> {
    let archive = match source {
        Source::Path(path) if stat::is_dir(path)? => {
            if sha256.is_some() {
                let what = format!("{source} is a directory, so it has no digest to compare");
                let fix = "name the archive, or leave out the digest";
                return Err(Refusal::new(RefusalId::PackagesDamaged, what, fix).into());
            }
            return directory::open(path, progress);
        }
        Source::Path(path) => files::open_regular(path)?,
        Source::Url(url) => fetch(url, progress).await?,
    };
    unpack(&archive, &source.to_string(), sha256, progress)
}

async fn fetch(url: &DownloadUrl, progress: &dyn Fn(Progress)) -> Result<File, ObserveError> {
    let (mut file, _) = spool()?;
    let report = |done, total| {
        let message = "downloading".to_owned();
        progress(Progress {
            done,
            total,
            message,
        });
    };
    let fetched = download(url, &mut file, &report).await;
    let fetched = fetched.and_then(|()| file.rewind());
    fetched.map_err(failed("download", url.to_string()))?;
    Ok(file)
}

/// Decompresses once, so that all hosts can then read any entry at the same time.
fn unpack(
    archive: &File,
    name: &str,
    sha256: Option<&str>,
    progress: &dyn Fn(Progress),
) -> Result<Packages, ObserveError> {
    let size = archive.metadata().map_err(failed("read", name))?.len();
    let mut input = Digesting::new(Reporting::new(archive, size, "verifying", progress));
    let (spool, directory) = spool()?;
    let read = packages::read(&mut input, &mut &spool);
    let (index, entries) = read.map_err(|error| match error {
        PackagesError::Write(error) => failed("unpack the packages in", directory)(error).into(),
        error => ObserveError::from(refusal(name, &error, "copy it again, or make it again")),
    })?;
    let found = input.finish(name).sha256;
    if let Some(expected) = sha256.filter(|it| !it.eq_ignore_ascii_case(&found)) {
        let what = format!("{name}: its SHA-256 is {found}, expected {expected}");
        let fix = "copy it again, or correct the digest";
        return Err(Refusal::new(RefusalId::PackagesDamaged, what, fix).into());
    }
    Ok(Packages::spooled(index, spool, &entries))
}

/// Converts an error of the format. `fix` is the advice for an invalid entry.
pub(super) fn refusal(source: impl AsRef<Path>, error: &PackagesError, fix: &str) -> Refusal {
    let what = format!("{}: {error}", source.as_ref().display());
    match error {
        PackagesError::Incomplete(_) => {
            Refusal::new(RefusalId::PackagesIncomplete, what, "add it there")
        }
        PackagesError::Bundle => {
            let fix = advice!(
                "a bundle is for {}; make packages with {}",
                SetupRequest::ApplyBundle,
                SetupRequest::MakePackages
            );
            Refusal::new(RefusalId::PackagesDamaged, what, fix)
        }
        _ => Refusal::new(RefusalId::PackagesDamaged, what, fix),
    }
}
