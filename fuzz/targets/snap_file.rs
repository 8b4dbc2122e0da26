//! Fuzzes the `.snap` file parser.

use etcdha_formats::datadir::read_snap;

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(file) = read_snap(bytes) {
        assert!(file.store.len() <= bytes.len());
    }
}
