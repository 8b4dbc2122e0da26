//! Fuzzes the archive of files beside a snapshot. No path in it may lead out of a directory.

use etcdha_formats::snapshot::saved_files::{SavedFiles, is_plain_path};

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(saved) = SavedFiles::parse(bytes) {
        let mut files = saved.hosts.values().flat_map(|host| &host.files);
        assert!(files.all(|file| is_plain_path(&file.path)));
        let _ = (saved.recorded(&[]), saved.to_tar());
    }
}
