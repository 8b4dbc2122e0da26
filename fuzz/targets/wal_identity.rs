//! Fuzzes the parser of a WAL segment's first records. Appended bytes must not change the result.

use etcdha_formats::datadir::WalIdentity;

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(identity) = WalIdentity::read(bytes) {
        let longer = [bytes, &[0xff; 64]].concat();
        assert_eq!(WalIdentity::read(&longer), Ok(identity));
    }
}
