//! Is a bundle refused, or are all its files below the root, at places without `..`?

use std::path::Component;

use etcdha::bundle::Bundle;
use etcdha::snapshot::packing::{Packing, pack};

pub(crate) fn run(bytes: &[u8]) {
    // As a tar, too: hardly any change gets past gzip's checksum.
    let gzip = Packing {
        compression: "gzip:1".parse().ok(),
        ..Packing::default()
    };
    let mut packed = Vec::new();
    pack(bytes, bytes.len() as u64, &mut packed, &gzip, || true).expect("memory takes everything");
    let sound = [bytes, &packed].into_iter().flat_map(Bundle::decode);
    for file in sound.flat_map(|bundle| bundle.files) {
        assert!(file.path.is_absolute());
        assert!(file.path.components().all(|part| part != Component::ParentDir));
    }
}
