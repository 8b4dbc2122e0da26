//! Fuzzes the WAL segment reader. Trailing zeros must not change the result, and salvaged entries
//! must lie within the input.

use etcdha_formats::datadir::V2Keys;
use etcdha_formats::datadir::wal::{Salvage, apply_v2_requests, client_writes, read_segment};

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(segment) = read_segment(bytes) {
        assert!(segment.used_bytes <= bytes.len() as u64);
        let writes = client_writes(bytes).expect("reading from memory does not fail");
        assert!(writes.is_complete && writes.count <= segment.entries);
        let longer = [bytes, &[0; 64]].concat();
        assert_eq!(read_segment(longer.as_slice()).ok(), Some(segment));
    }
    let mut keys = V2Keys::default();
    apply_v2_requests(bytes, &mut keys).expect("reading from memory does not fail");
    // No mutation of an entry gets past the checksum.
    keys.apply(1, bytes);
    assert!(keys.into_paths().iter().all(|key| key.starts_with('/')));
    let mut salvage = Salvage::default();
    salvage.segment(bytes, true);
    for fragment in salvage.finish().fragments {
        assert!(fragment.get(fragment.last()).is_some());
        for entry in &fragment.entries {
            assert!(entry.offset + entry.length <= bytes.len());
        }
    }
}
