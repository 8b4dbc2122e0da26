//! The copy of etcdha that a host gets: its name there, its bytes, and the proof that they have arrived.

use std::collections::BTreeMap;
use std::env;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::model::{Sha256, hex};
use crate::sys::far::PROTOCOL;

/// This very program, also where its file was replaced meanwhile.
const SELF: &str = "/proc/self/exe";

/// A program as it is sent.
pub(super) struct Packed {
    pub(super) bytes: Vec<u8>,
    /// What it has to find of itself: see [`arrived`].
    pub(super) proof: String,
}

/// The name that this program's copies have. Every build has another one, so none is ever taken for this one's.
pub(super) fn name() -> Result<String, String> {
    static DIGEST: LazyLock<io::Result<String>> = LazyLock::new(|| digest(Path::new(SELF)));
    let digest = DIGEST.as_ref().map_err(ToString::to_string)?;
    Ok(format!("etcdha-{}", &digest[..16]))
}

/// Where the build for a processor is, as `uname -m` calls it: this program, or another beside it.
pub(super) fn build_for(processor: &str) -> PathBuf {
    if processor == env::consts::ARCH {
        return PathBuf::from(SELF);
    }
    // A host's word chooses no other file of this machine.
    let processor = processor.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let own = env::current_exe().unwrap_or_default();
    own.with_file_name(format!("etcdha-{processor}"))
}

/// Packs a build: once, however many hosts want it.
pub(super) fn packed(build: &Path) -> io::Result<Arc<Packed>> {
    static PACKED: Mutex<BTreeMap<PathBuf, Arc<Packed>>> = Mutex::new(BTreeMap::new());
    let mut known = PACKED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(packed) = known.get(build) {
        return Ok(Arc::clone(packed));
    }
    let mut packing = GzEncoder::new(Vec::new(), Compression::fast());
    io::copy(&mut File::open(build)?, &mut packing)?;
    let packed = Arc::new(Packed {
        bytes: packing.finish()?,
        proof: proof(build)?,
    });
    known.insert(build.to_owned(), Arc::clone(&packed));
    Ok(packed)
}

/// Called by a copy before it gets its name: it is whole, of the sender's release, and on the disk.
///
/// # Errors
/// It is not.
pub fn arrived(expected: &str) -> io::Result<()> {
    match proof(Path::new(SELF))? {
        found if found == expected => File::open(SELF)?.sync_all(),
        found => Err(io::Error::other(format!(
            "found {found}, expected {expected}"
        ))),
    }
}

fn proof(build: &Path) -> io::Result<String> {
    let version = env!("CARGO_PKG_VERSION");
    Ok(format!("{version}/{PROTOCOL}/{}", digest(build)?))
}

fn digest(path: &Path) -> io::Result<String> {
    let (mut file, mut digest) = (File::open(path)?, Sha256::default());
    let mut piece = vec![0; 256 << 10];
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(hex(&digest.finish())),
            length => digest.update(&piece[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_with_other_bytes_or_of_another_release_has_not_arrived() {
        let own = proof(Path::new(SELF)).unwrap();
        arrived(&own).unwrap();
        arrived(&proof(Path::new("/dev/null")).unwrap()).unwrap_err();
        arrived(&format!("1{own}")).unwrap_err();
    }
}
