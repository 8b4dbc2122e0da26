//! Writes an archive. It contains no timestamps or owners, so equal packages give equal bytes.

use std::io::{self, BufReader, Read, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};

use super::{Digesting, Entry, INDEX, Index};

/// Writes the index and its entries as a tar.gz. `open` returns the contents of an entry.
///
/// # Errors
/// Reading or writing fails, or an entry is not the one that is listed.
pub fn write<R: Read>(
    index: &Index,
    mut open: impl FnMut(&Entry) -> io::Result<R>,
    output: impl Write,
) -> io::Result<()> {
    // The layers of images, often the larger half, are compressed already.
    let mut archive = Builder::new(GzEncoder::new(output, Compression::fast()));
    let listing = index.encode()?;
    let mut first = header(0o644, listing.len() as u64);
    archive.append_data(&mut first, INDEX, listing.as_slice())?;
    for (entry, mode) in index.entries() {
        let mut contents = Digesting::new(open(&entry)?);
        let buffered = BufReader::with_capacity(256 << 10, &mut contents);
        archive.append_data(&mut header(mode, entry.size), &entry.name, buffered)?;
        if contents.finish(&entry.name) != entry {
            return Err(io::Error::other(format!("{} has changed", entry.name)));
        }
    }
    archive.into_inner()?.finish()?.flush()
}

fn header(mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    header
}
