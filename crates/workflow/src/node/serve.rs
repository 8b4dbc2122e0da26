//! `node serve`: the agent that executes the requests of a run on another machine.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;

use etcdha_engine::AgentState;
use etcdha_host::remote;

use crate::ssh::{MARKER, SERVES};

/// Serves requests on stdin and stdout until the client ends.
///
/// # Errors
/// The client can't be written to.
pub fn serve() -> io::Result<()> {
    // `io::stdout` is line buffered, which would split frames at newlines.
    let mut stdout_file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    // The leading newline ends any partial line that login scripts have printed.
    writeln!(stdout_file, "\n{MARKER} {SERVES}")?;
    let handler = AgentState::default();
    remote::serve(
        io::stdin(),
        stdout_file,
        env!("CARGO_PKG_VERSION"),
        &|job| handler.serve_job(job),
    )
}
