//! Feeds arbitrary bytes to the parser that `ETCDHA_FUZZ_TARGET` names. `scripts/test fuzz` runs
//! them all.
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
    containerd_dump
    component_pod
    duration
    encryption_config
    etcd_records
    etcd_url
    frontend_file
    frontend_lint
    inventory
    kube_proxy
    kubeadm_config
    kubeconfig
    last_run
    lint
    manifest
    metrics_file
    netlink
    node_name
    packages
    packed_snapshot
    passwd
    pod_log
    private_key
    repoint
    rotation_record
    san
    saved_files
    segment
    signing_request
    snap_file
    snapshot
    snapshot_record
    stored_object
    unit_file
    wal_identity
    wal_segment
}

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = env::var("ETCDHA_FUZZ_TARGET").expect("ETCDHA_FUZZ_TARGET names a target");
    find(&name).unwrap_or_else(|| panic!("{name} is not a target"))
});

fuzz_target!(|bytes: &[u8]| TARGET(bytes));

/// Returns the longest prefix of `bytes` that is valid UTF-8.
fn text(bytes: &[u8]) -> &str {
    let first_chunk = bytes.utf8_chunks().next();
    first_chunk.map_or("", |chunk| chunk.valid())
}
