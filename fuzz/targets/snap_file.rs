//! Fuzzes the `.snap` file parser.

use etcdha_formats::datadir::{SnapFile, read_snap};

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(file) = read_snap(bytes) {
        assert!(file.store.len() <= bytes.len());
    }
    // No mutation gets past the checksum.
    let file = SnapFile {
        index: 0,
        term: 0,
        voters: Vec::new(),
        store: bytes.to_vec(),
    };
    assert!(file.v2_keys().unwrap_or_default().len() <= bytes.len());
}
