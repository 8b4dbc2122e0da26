//! Checks that any output of `containerd config dump` is read without a panic.

use etcdha_host::containerd::RuntimeCgroups;

pub(crate) fn run(bytes: &[u8]) {
    if let Some(found) = RuntimeCgroups::parse(crate::text(bytes)) {
        assert!(!found.table.contains('\n'));
    }
}
