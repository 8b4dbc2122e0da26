//! The copy of etcdha that is uploaded to a host: its name, its bytes, and the check that it
//! arrived intact.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use etcdha_host::locked;
use etcdha_host::remote::PROTOCOL;
use etcdha_model::{Sha256, hex};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::glibc;

/// The running binary, even if its file has been replaced since.
const SELF: &str = "/proc/self/exe";

/// A binary for the hosts.
pub(super) struct Build {
    pub(super) bytes: Vec<u8>,
    compressed: OnceLock<Vec<u8>>,
    /// The fingerprint that the copy must compute for itself: see [`verify_upload`].
    pub(super) fingerprint: String,
    /// The glibc that it needs, unless it is static.
    pub(super) glibc: Option<glibc::Release>,
}

/// The file name of this binary's copies. It is unique to the build, so no other is mistaken for
/// it.
pub(super) fn name() -> Result<String, String> {
    static DIGEST: LazyLock<io::Result<String>> = LazyLock::new(|| digest(Path::new(SELF)));
    let digest = DIGEST.as_ref().map_err(ToString::to_string)?;
    Ok(format!("etcdha-{}", &digest[..16]))
}

/// The path of the build for a processor, as `uname -m` names it: this binary, or one next to it.
pub(super) fn build_for(processor: &str) -> PathBuf {
    if processor == env::consts::ARCH {
        return PathBuf::from(SELF);
    }
    // Sanitize the host's reply, so that it can't select any other local file.
    let processor = processor.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let own = env::current_exe().unwrap_or_default();
    own.with_file_name(format!("etcdha-{processor}"))
}

/// The builds that were read, by path.
#[derive(Default)]
pub(super) struct Builds(Mutex<BTreeMap<PathBuf, Arc<Build>>>);

/// Reads a build. The result is cached for further hosts.
pub(super) fn read(cache: &Builds, path: &Path) -> io::Result<Arc<Build>> {
    let mut known = locked(&cache.0);
    if let Some(build) = known.get(path) {
        return Ok(Arc::clone(build));
    }
    let bytes = fs::read(path)?;
    let build = Arc::new(Build {
        fingerprint: fingerprint(path)?,
        glibc: glibc::required(&bytes),
        compressed: OnceLock::new(),
        bytes,
    });
    known.insert(path.to_owned(), Arc::clone(&build));
    Ok(build)
}

impl Build {
    /// Returns it in gzip's format, for an upload.
    pub(super) fn compressed(&self) -> &[u8] {
        self.compressed.get_or_init(|| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            // Writing to memory does not fail.
            let written = encoder.write_all(&self.bytes);
            written.and_then(|()| encoder.finish()).unwrap_or_default()
        })
    }
}

/// Run by an uploaded copy before it gets its final name. Checks that it is complete and of the
/// sender's release, and syncs it to disk.
///
/// # Errors
/// The fingerprint differs, or the file can't be read or synced.
pub fn verify_upload(expected: &str) -> io::Result<()> {
    match fingerprint(Path::new(SELF))? {
        found if found == expected => File::open(SELF)?.sync_all(),
        found => Err(io::Error::other(format!(
            "found {found}, expected {expected}"
        ))),
    }
}

fn fingerprint(build: &Path) -> io::Result<String> {
    let version = env!("CARGO_PKG_VERSION");
    Ok(format!("{version}/{PROTOCOL}/{}", digest(build)?))
}

fn digest(path: &Path) -> io::Result<String> {
    let (mut file, mut digest) = (File::open(path)?, Sha256::default());
    let mut chunk = vec![0; 256 << 10];
    loop {
        match file.read(&mut chunk)? {
            0 => return Ok(hex(&digest.finish())),
            length => digest.update(&chunk[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_with_other_bytes_or_of_another_release_is_rejected() {
        let own = fingerprint(Path::new(SELF)).unwrap();
        verify_upload(&own).unwrap();
        verify_upload(&fingerprint(Path::new("/dev/null")).unwrap()).unwrap_err();
        verify_upload(&format!("1{own}")).unwrap_err();
    }
}
