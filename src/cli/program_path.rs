//! The default path of etcdha on hosts: the local path, if etcdha was installed from a package or
//! outside a read-only `/usr`.

use std::path::Path;

use etcdha_inventory::node_setup::{BINARY_ON_HOST, OUTSIDE_USR, PACKAGED};

/// Returns the default path of the program on a host.
pub(super) fn default_program_path() -> &'static str {
    match std::env::current_exe() {
        Ok(this) if this == Path::new(PACKAGED) => PACKAGED,
        Ok(this) if this == Path::new(OUTSIDE_USR) => OUTSIDE_USR,
        _ => BINARY_ON_HOST,
    }
}
