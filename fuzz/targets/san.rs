//! Checks that an accepted subject alternative name round-trips through `Display`.

use etcdha_pki::San;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    if let Ok(san) = text.parse::<San>() {
        assert_eq!(san.to_string().parse(), Ok(san));
    }
}
