//! Encodes a bundle. The output contains no timestamps, owners or machine details.

use std::io;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};
use zeroize::Zeroizing;

use super::{API_VERSION, Bundle, INDEX, Index, IndexEntry, KIND};

impl Bundle {
    /// Encodes the bundle as a tar.gz.
    ///
    /// # Errors
    /// Fails if a path can't be stored in a tar archive.
    pub fn encode(&self) -> io::Result<Zeroizing<Vec<u8>>> {
        let listed = self.files.iter().map(|file| IndexEntry {
            path: file.path.clone(),
            mode: file.mode,
            preview: file.is_preview,
            sha256: file.sha256(),
        });
        let index = Index {
            api_version: API_VERSION.into(),
            kind: KIND.into(),
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            files: listed.collect(),
            next: self.next.clone(),
        };
        let mut archive = Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        let mut append = |name: &Path, mode, contents: &[u8]| {
            let mut header = Header::new_gnu();
            header.set_mode(mode);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(contents.len() as u64);
            archive.append_data(&mut header, name, contents)
        };
        append(Path::new(INDEX), 0o644, &serde_json::to_vec_pretty(&index)?)?;
        for (listed, file) in index.files.iter().zip(&self.files) {
            append(&listed.archive_path(), file.mode, &file.contents)?;
        }
        Ok(Zeroizing::new(archive.into_inner()?.finish()?))
    }
}
