//! Checks that packages are either rejected or install only at absolute paths without `..`.

use std::io::Cursor;
use std::path::Component;

use etcdha_formats::packages::{Index, image_name, image_names, read};
use etcdha_formats::snapshot::packing::{PackOptions, pack};

pub(crate) fn run(bytes: &[u8]) {
    // Also treat the input as an uncompressed tar: few mutations get past gzip's checksum.
    let gzip = PackOptions {
        compression: "gzip:1".parse().ok(),
        ..PackOptions::default()
    };
    let mut packed = Vec::new();
    pack(bytes, bytes.len() as u64, &mut packed, &gzip, || true).expect("memory takes everything");
    let archives = [bytes, &packed].into_iter().flat_map(|it| read(it, &mut std::io::sink()));
    let indexes = archives.map(|(index, _)| index).chain(Index::decode(bytes));
    for file in indexes.flat_map(|index| index.files) {
        assert!(file.path.is_absolute() && file.mode <= 0o755);
        assert!(file.path.components().all(|part| part != Component::ParentDir));
    }
    for name in image_names(Cursor::new(bytes)).unwrap_or_default() {
        assert_eq!(image_name(&name), Some(name));
    }
}
