//! Fuzzes the parser of the record that masters have during a rotation of Kubernetes' keys.

use etcdha_steps::key_rotation::RotationRecord;

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(record) = RotationRecord::parse(bytes) {
        let written = record.to_bytes();
        let again = RotationRecord::parse(&written).expect("a written record reads back");
        assert_eq!(again.to_bytes(), written);
    }
}
