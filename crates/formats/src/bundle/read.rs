//! Decodes and validates a bundle.

use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use tar::Archive;
use zeroize::Zeroizing;

use super::{API_VERSION, Bundle, BundleFile, INDEX, Index, KIND};

/// Maximum size of a bundle in bytes, compressed or not. A typical one has about 30,000.
pub const MAX_BYTES: u64 = 4 << 20;

/// The offset of the magic number in a tar header.
const TAR_MAGIC_AT: usize = 257;

/// An error decoding a bundle.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The archive is truncated, corrupt or not a tar.gz. The underlying error is dropped because
    /// it may quote a private key.
    #[error("it is not a complete tar.gz")]
    Damaged,
    /// A browser has decompressed the archive, so its checksum is gone.
    #[error("it is a plain tar, as a browser may leave it, and not the tar.gz that was created")]
    Decompressed,
    /// The archive is far larger than any real bundle.
    #[error("it holds more than {MAX_BYTES} bytes")]
    TooBig,
    /// An entry is invalid.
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
    pub fn decode(bytes: &[u8]) -> Result<Self, BundleError> {
        let mut entries = entries(bytes)?;
        let mut take = |name: PathBuf| match entries.iter().position(|entry| entry.path == name) {
            Some(position) => Ok(entries.swap_remove(position).contents),
            None => Err(BundleError::Entry(name, "is missing")),
        };
        let index = serde_json::from_slice::<Index>(&take(INDEX.into())?).ok();
        let index = index.filter(|index| index.api_version == API_VERSION && index.kind == KIND);
        let index = index
            .ok_or_else(|| BundleError::Entry(INDEX.into(), "is not one that this etcdha reads"))?;
        let mut files: Vec<BundleFile> = Vec::new();
        for listed in index.files {
            let file = BundleFile {
                contents: take(listed.archive_path())?,
                path: listed.path,
                mode: listed.mode,
                is_preview: listed.preview,
            };
            let checks = [
                (
                    file.sha256() != listed.sha256,
                    "does not have the digest that is listed",
                ),
                (!file.path.is_absolute(), "is not an absolute path"),
                (file.mode & !0o644 != 0, "has a mode beyond 0644"),
                (
                    files.iter().any(|other| other.path == file.path),
                    "appears twice",
                ),
            ];
            match checks.into_iter().find(|(failed, _)| *failed) {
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

/// Returns the archive's files, with their entry names as paths.
fn entries(bytes: &[u8]) -> Result<Vec<BundleFile>, BundleError> {
    if bytes
        .get(TAR_MAGIC_AT..)
        .is_some_and(|it| it.starts_with(b"ustar"))
    {
        return Err(BundleError::Decompressed);
    }
    // Decompress everything first, because gzip's checksum is at the end.
    let mut decompressed = Zeroizing::new(Vec::new());
    if MultiGzDecoder::new(bytes)
        .take(MAX_BYTES + 1)
        .read_to_end(&mut decompressed)? as u64
        > MAX_BYTES
    {
        return Err(BundleError::TooBig);
    }
    let mut found = Vec::new();
    for entry in Archive::new(decompressed.as_slice()).entries()? {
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
