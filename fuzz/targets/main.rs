//! Feeds arbitrary bytes to the parser that `ETCDHA_FUZZ_TARGET` names. `scripts/test fuzz` runs them all.
//!
//! All parsers share one program: linking one for each would take longer than fuzzing them.

#![no_main]

use std::env;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;

macro_rules! targets {
    ($($name:ident)*) => {
        $(mod $name;)*

        fn find(wanted: &str) -> Option<fn(&[u8])> {
            match wanted {
                $(stringify!($name) => Some($name::run),)*
                _ => None,
            }
        }
    };
}

targets! {
    backup_texts
    bundle
    certificate
    cfssl_json
    cluster_file
    duration
    etcd_records
    etcd_url
    frontend_file
    frontend_lint
    kubeconfig
    lint
    manifest
    metrics_file
    netlink
    node_name
    packed_snapshot
    passwd
    private_key
    repoint
    san
    signing_request
    snap_file
    snapshot
    snapshot_record
    wal_identity
    wal_segment
}

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = env::var("ETCDHA_FUZZ_TARGET").expect("ETCDHA_FUZZ_TARGET names a target");
    find(&name).unwrap_or_else(|| panic!("{name} is no target"))
});

fuzz_target!(|bytes: &[u8]| TARGET(bytes));

/// What of the bytes is text, up to the first that is none.
fn text(bytes: &[u8]) -> &str {
    let whole = bytes.utf8_chunks().next();
    whole.map_or("", |chunk| chunk.valid())
}
