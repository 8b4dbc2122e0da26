//! Checks that decoding a compressed or encrypted snapshot stays within the output limit.

use std::io::Write;

use etcdha_formats::snapshot::packing::{UnpackError, recognise, unpack};

/// Maximum number of output bytes.
const LIMIT: u64 = 1 << 20;

struct Counted(u64);

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

pub(crate) fn run(bytes: &[u8]) {
    let mut out = Counted(0);
    let unpacked = unpack(bytes, None, LIMIT, &mut out, |_| true);
    assert!(out.0 <= LIMIT);
    match unpacked {
        Ok(unpacked) => {
            assert_eq!(unpacked.bytes, out.0);
            assert_eq!(recognise(bytes), unpacked.layers.first().copied());
        }
        Err(error) => assert!(!matches!(error, UnpackError::Read(_)), "{error}"),
    }
}
