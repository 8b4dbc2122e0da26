//! Kills a program exactly as it enters a system call.
//!
//! strace counts calls per thread, so the program is killed when the first thread makes its Nth
//! call of a kind. Raising N until the program survives covers every call of the busiest thread.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::debs::require_tool;
use crate::exec::{Output, capture};

/// A kind of system call, with all its names on different architectures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call(&'static str);

impl Call {
    /// Creates a directory.
    pub const MKDIR: Call = Call("?mkdir,?mkdirat");
    /// Sets a mode.
    pub const CHMOD: Call = Call("?chmod,?fchmod,?fchmodat");
    /// Preallocates space in a file.
    pub const FALLOCATE: Call = Call("?fallocate");
    /// Flushes to disk.
    pub const SYNC: Call = Call("?fsync,?fdatasync,?syncfs");
    /// Renames or links a file.
    pub const RENAME: Call = Call("?rename,?renameat,?renameat2,?link,?linkat");
    /// Removes a file or a directory.
    pub const UNLINK: Call = Call("?unlink,?unlinkat,?rmdir");
    /// Locks a file.
    pub const LOCK: Call = Call("?flock");
}

/// Runs a command and kills it as it enters its `number`th call of this kind, counted from 1. The
/// command gets only the variables set on it. Returns its output if it exited before that, or
/// `None` if it was killed.
///
/// # Errors
/// strace is missing, or the command can't be run.
pub fn kill_at_syscall(command: &Command, call: Call, number: usize) -> Result<Option<Output>> {
    let strace = require_tool("strace", "strace")?;
    let Call(names) = call;
    let mut traced = Command::new(strace);
    traced
        .args(["-f", "-qqq", "-o", "/dev/null", "-e"])
        .arg(format!("trace={names}"))
        .arg("-e")
        .arg(format!("inject={names}:signal=SIGKILL:when={number}"))
        .arg(command.get_program())
        .args(command.get_args())
        .env_clear()
        .stdin(Stdio::null());
    for (name, value) in command.get_envs() {
        if let Some(value) = value {
            traced.env(name, value);
        }
    }
    if let Some(directory) = command.get_current_dir() {
        traced.current_dir(directory);
    }
    let output = capture(&mut traced).context("run strace")?;
    // strace exits the same way as the traced program.
    Ok(match output.status.signal() {
        Some(9) => None,
        _ => Some(output),
    })
}
