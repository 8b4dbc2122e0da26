//! The far end of a run on another machine: it does here what that run wants done.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;

use crate::plan::Desk;
use crate::sys::far;

use super::ssh_hosts::{MARK, SERVES};

/// Serves the run that talks through stdin and stdout, until it ends.
///
/// # Errors
/// Nobody listens.
pub fn serve() -> io::Result<()> {
    // The standard library's own stdout would cut frames at their line ends.
    let mut to = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    // What login scripts have left unfinished ends here.
    writeln!(to, "\n{MARK} {SERVES}")?;
    let desk = Desk::default();
    far::serve(io::stdin(), to, env!("CARGO_PKG_VERSION"), &|job| {
        desk.work(job)
    })
}
