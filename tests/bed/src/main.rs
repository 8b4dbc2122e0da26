//! The `testbed` binary: what runs inside the test hosts, and `sweep` to clean up after killed
//! runs.

use std::process::ExitCode;

fn main() -> ExitCode {
    etcdha_testbed::cli::main(std::env::args_os())
}
