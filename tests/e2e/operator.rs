//! etcdha as an operator runs it, from the directory with the cluster file: with the hosts' files mounted there, or from a
//! laptop.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use etcdha::model::{Sha256, hex};
use etcdha_testbed::{Host, Output, capture, open_logins};

use crate::support::BINARY;

/// How etcdha gets to the files of hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Their root directories are mounted here.
    Mounts,
    /// `ssh` knows them by their names.
    Ssh,
}

/// From now on the hosts are reached by ssh, as from a laptop.
pub(crate) fn go_by_ssh(dir: &Path, hosts: &[Host]) {
    let home = dir.join(HOME);
    fs::create_dir(&home).unwrap();
    open_logins(&hosts.iter().collect::<Vec<_>>(), &home).unwrap();
    // As an earlier run leaves them. To bring it takes seconds, and `over_ssh`, `odd_hosts` and the demos do that.
    let digest = hex(&Sha256::digest(fs::read(BINARY).unwrap()));
    for host in hosts {
        let place = host.path("/var/lib/etcdha/far");
        fs::create_dir_all(&place).unwrap();
        fs::copy(BINARY, place.join(format!("etcdha-{}", &digest[..16]))).unwrap();
    }
    if let Ok(text) = fs::read_to_string(dir.join("etcdha.yaml")) {
        declare(dir, hosts, &text);
    }
}

/// Back to where their root directories are mounted.
pub(crate) fn go_by_mounts(dir: &Path) {
    fs::remove_dir_all(dir.join(HOME)).unwrap();
    fs::copy(dir.join(BY_MOUNTS), dir.join("etcdha.yaml")).unwrap();
}

/// The cluster file as it is without ssh.
const BY_MOUNTS: &str = "by-mounts.yaml";

/// Where the operator's `ssh` is, below that directory.
const HOME: &str = "ssh-home";

/// Writes a cluster file that names the hosts' root directories, or what ssh calls them where that is the way.
pub(crate) fn declare(dir: &Path, hosts: &[Host], text: &str) {
    fs::write(dir.join(BY_MOUNTS), text).unwrap();
    let mut text = text.to_owned();
    if dir.join(HOME).exists() {
        for host in hosts {
            let (name, root) = (host.name(), host.root().display().to_string());
            text = text.replace(&format!("root: {root}"), &format!("ssh: {name}"));
            text = text.replace(&format!("{root}/"), &format!("{name}:/"));
        }
    }
    fs::write(dir.join("etcdha.yaml"), text).unwrap();
}

/// etcdha in the operator's directory, with an environment of its own.
pub(crate) fn etcdha(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    let home = dir.join(HOME).display().to_string();
    command
        .args(arguments)
        .env_clear()
        .env("PATH", format!("{home}:/usr/sbin:/usr/bin:/sbin:/bin"))
        .env("ETCDHA_STATE_DIR", dir.join("state"))
        .current_dir(dir)
        .stdin(Stdio::null());
    command
}

/// Runs etcdha there to its end and demands an exit code.
#[expect(
    clippy::print_stdout,
    reason = "the test runner shows it where a test fails"
)]
pub(crate) fn run_expecting(dir: &Path, code: i32, arguments: &[&str]) -> Output {
    let start = Instant::now();
    let output = capture(&mut etcdha(dir, arguments)).unwrap();
    // Where a test is slow, or fails for want of time, this tells what took it.
    let took = start.elapsed().as_secs_f64();
    println!("{took:>6.1} s  etcdha {}", arguments.join(" "));
    println!("{}", output.stderr);
    assert_eq!(
        output.status.code(),
        Some(code),
        "etcdha {}\n{}{}",
        arguments.join(" "),
        output.stdout,
        output.stderr
    );
    output
}
