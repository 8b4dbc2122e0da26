//! Fuzzes the parser of the record stored next to a snapshot. An accepted record must round-trip.

use etcdha_formats::snapshot::SnapshotRecord;

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(record) = SnapshotRecord::parse(bytes) {
        let written = record.to_json().expect("a record can be written");
        assert_eq!(SnapshotRecord::parse(&written).expect("and read"), record);
    }
}
