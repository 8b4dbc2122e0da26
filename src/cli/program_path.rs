//! The default path of etcdha on hosts: the local path, if etcdha was installed from a package.

use std::path::Path;

use etcdha_workflow::frontend::files::BINARY_ON_HOST;
use etcdha_workflow::node::program::PACKAGED;

/// Returns the default path of the program on a host.
pub(super) fn default_program_path() -> &'static str {
    match std::env::current_exe() {
        Ok(this) if this == Path::new(PACKAGED) => PACKAGED,
        _ => BINARY_ON_HOST,
    }
}
