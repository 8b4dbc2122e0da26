//! Bytes as a bundle, or why they are none.

use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use tar::Archive;
use zeroize::Zeroizing;

use super::{API_VERSION, Bundle, BundleFile, INDEX, Index, KIND};

/// Most bytes of a bundle, packed or not. One has some 30,000.
pub const MAX_BYTES: u64 = 4 << 20;

/// Why a file is no bundle that can be used.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// It is cut short, changed, or something else. The libraries' words are left out: they quote what may be a key.
    #[error("it is not a whole tar.gz")]
    Damaged,
    /// It is far bigger than any bundle.
    #[error("it holds more than {MAX_BYTES} bytes")]
    TooBig,
    /// An entry is wrong.
    #[error("{0:?} {1}")]
    Entry(PathBuf, &'static str),
}

impl From<io::Error> for BundleError {
    fn from(_: io::Error) -> Self {
        Self::Damaged
    }
}

impl Bundle {
    /// Reads a tar.gz and checks every digest.
    ///
    /// # Errors
    /// [`BundleError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, BundleError> {
        let mut entries = entries(bytes)?;
        let mut take = |name: PathBuf| match entries.iter().position(|entry| entry.path == name) {
            Some(place) => Ok(entries.swap_remove(place).contents),
            None => Err(BundleError::Entry(name, "is missing")),
        };
        let index = serde_json::from_slice::<Index>(&take(INDEX.into())?).ok();
        let index = index.filter(|index| index.api_version == API_VERSION && index.kind == KIND);
        let index = index
            .ok_or_else(|| BundleError::Entry(INDEX.into(), "is not one that this etcdha reads"))?;
        let mut files: Vec<BundleFile> = Vec::new();
        for listed in index.files {
            let file = BundleFile {
                contents: take(listed.entry())?,
                path: listed.path,
                mode: listed.mode,
                is_preview: listed.preview,
            };
            let faults = [
                (
                    file.sha256() != listed.sha256,
                    "does not have the digest that is listed",
                ),
                (!file.path.is_absolute(), "is no absolute path"),
                (file.mode & !0o644 != 0, "has a mode beyond 0644"),
                (
                    files.iter().any(|other| other.path == file.path),
                    "is there twice",
                ),
            ];
            match faults.into_iter().find(|(is_so, _)| *is_so) {
                Some((_, why)) => return Err(BundleError::Entry(file.path, why)),
                None => files.push(file),
            }
        }
        match entries.pop() {
            Some(extra) => Err(BundleError::Entry(extra.path, "is not listed")),
            None => Ok(Self {
                cluster: index.cluster,
                node: index.node,
                files,
                next: index.next,
            }),
        }
    }
}

/// The files by their names in the archive.
fn entries(bytes: &[u8]) -> Result<Vec<BundleFile>, BundleError> {
    // To its very end first, where gzip has its checksum.
    let mut plain = Zeroizing::new(Vec::new());
    if MultiGzDecoder::new(bytes)
        .take(MAX_BYTES + 1)
        .read_to_end(&mut plain)? as u64
        > MAX_BYTES
    {
        return Err(BundleError::TooBig);
    }
    let mut found = Vec::new();
    for entry in Archive::new(plain.as_slice()).entries()? {
        let mut entry = entry?;
        let mut file = BundleFile::new(entry.path()?, 0, []);
        if !entry.header().entry_type().is_file() {
            return Err(BundleError::Entry(file.path, "is not a regular file"));
        }
        if !stays_inside(&file.path) {
            return Err(BundleError::Entry(file.path, "leads out of the bundle"));
        }
        entry.read_to_end(&mut file.contents)?;
        found.push(file);
    }
    Ok(found)
}

fn stays_inside(path: &Path) -> bool {
    path.components()
        .all(|part| matches!(part, Component::Normal(_)))
}
