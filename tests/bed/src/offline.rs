//! Keeps a test from reaching other machines.
//!
//! Many commands are tested with addresses of hosts that don't exist, and connect to them. On a
//! network that has such an address or a route to it, they would reach a real machine.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::exec;

/// Exits when its stdin is closed. The open namespace file then keeps the network alive.
const SCRIPT: &str = "ip link set lo up && echo up && read -r _";

/// Moves this thread, and whatever it starts from now on, into a network namespace with only a
/// loopback interface. Without the privilege to create one, it prints a warning and changes
/// nothing.
pub fn go_offline() {
    static NETWORK: OnceLock<Option<File>> = OnceLock::new();
    let network = NETWORK.get_or_init(|| match make() {
        Ok(network) => Some(network),
        Err(error) => {
            eprintln!("tests run in the machine's own network: {error:#}");
            None
        }
    });
    let network = network.as_ref().map(AsFd::as_fd);
    let moved = network.map(|it| move_into_link_name_space(it, Some(LinkNameSpaceType::Network)));
    if let Some(Err(error)) = moved {
        eprintln!("this test runs in the machine's own network: {error}");
    }
}

fn make() -> Result<File> {
    let mut command = Command::new("unshare");
    command
        .args(["--net", "--", "sh", "-c", SCRIPT])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut keeper = command
        .spawn()
        .map_err(|error| exec::explain_start(&command, error))?;
    let mut line = String::new();
    if let Some(stdout) = keeper.stdout.take() {
        let read = BufReader::new(stdout).read_line(&mut line);
        read.context("wait for a network")?;
    }
    let network = File::open(format!("/proc/{}/ns/net", keeper.id()));
    drop(keeper.stdin.take());
    let status = keeper.wait().context("wait for unshare")?;
    ensure!(line == "up\n", "unshare --net ended with {status}");
    network.context("open the network")
}
