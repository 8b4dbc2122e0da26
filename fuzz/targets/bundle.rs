//! Checks that a bundle is either rejected or contains only absolute paths without `..`.

use std::path::Component;

use etcdha_formats::bundle::Bundle;
use etcdha_formats::snapshot::packing::{PackOptions, pack};

pub(crate) fn run(bytes: &[u8]) {
    // Also treat the input as an uncompressed tar: few mutations get past gzip's checksum.
    let gzip = PackOptions {
        compression: "gzip:1".parse().ok(),
        ..PackOptions::default()
    };
    let mut packed = Vec::new();
    pack(bytes, bytes.len() as u64, &mut packed, &gzip, || true).expect("memory takes everything");
    let valid = [bytes, &packed].into_iter().flat_map(Bundle::decode);
    for file in valid.flat_map(|bundle| bundle.files) {
        assert!(file.path.is_absolute());
        assert!(file.path.components().all(|part| part != Component::ParentDir));
    }
}
