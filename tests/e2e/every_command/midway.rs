//! Saves scheduled backups in the middle of a command.

use std::process::Command;

use etcdha_testbed::{Host, capture};

use super::next_backup;
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::member_add::run::StepEvent;

/// Prints what a host has of the keys and certificates that a rebuild depends on. Another step may
/// still be writing a hidden file, or removing one of these.
const SHARED_KEYS: &str = "find /etc/etcd/pki /etc/kubernetes/pki -type f ! -name '.*' \\( -name '*ca*' \
    -o -name 'sa.*' -o -name 'server.crt' -o -name '*rotation*' -o -name 'encryption*' \\) \
    -exec sha256sum {} + 2>/dev/null | sort";

/// A backup on the operator's machine, with what that machine knew when it was saved.
pub(crate) struct Midway {
    /// The step after which it was saved.
    pub(crate) step: String,
    directory: String,
}

impl Midway {
    /// Returns the command that rebuilds the cluster from it.
    pub(crate) fn restore(&self) -> String {
        let directory = &self.directory;
        format!("restore {directory}/etcd/ --identity backup.key --state-dir {directory}/state")
    }
}

/// Runs a command, and pauses it after each step that changes the keys of the host `name`. That host's
/// job then saves a backup in /var/backups/etcd.
pub(crate) fn backups_during(hosts: &Masters, name: &str, code: i32, line: &str) -> Vec<Midway> {
    let host = hosts.host(name);
    let keys = || host.check(&["sh", "-c", SHARED_KEYS]).unwrap().stdout;
    let (mut before, mut backups) = (keys(), Vec::new());
    let mut run = hosts.start(&words(line));
    while let Some(event) = run.next() {
        let (StepEvent::Done(step), now) = (event, keys()) else {
            continue;
        };
        if now != before {
            let directory = format!("midway-{}", backups.len());
            save(hosts, host, &directory);
            backups.push(Midway { step, directory });
            before = now;
        }
    }
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(code), "{text}");
    backups
}

fn save(hosts: &Masters, host: &Host, directory: &str) {
    let clear = ["sh", "-c", "rm -f /var/backups/etcd/*"];
    host.check(&clear).unwrap();
    assert!(next_backup::save(host).unwrap());
    let script = r#"cd "$1"; mkdir -p "$2/state"; cp -r "$0" "$2"; cp -r .local/state/etcdha/signers "$2/state"
        chown -R --reference backup.key "$2""#;
    let mut copy = Command::new("sh");
    copy.args(["-ec", script]);
    copy.args([host.path("/var/backups/etcd"), hosts.file("")]);
    let copied = capture(copy.arg(directory)).unwrap();
    assert!(copied.status.success(), "{copied:?}");
}
