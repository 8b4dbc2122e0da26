//! Commands that were renamed after a release.
//!
//! Receipts and JSON documents keep the former name, so that a run which one release has begun is
//! recognized by the next. Messages use the current name.

/// The former name of each command, and the current one that takes the same arguments.
const RENAMED: [(&str, &str); 15] = [
    ("alarm disarm", "etcd disarm"),
    ("apiserver repoint", "etcd repoint"),
    ("apiserver rollback", "etcd repoint --servers previous"),
    ("certs rotate-ca", "certs rotate etcd-ca"),
    ("cluster recover", "recover"),
    ("compact", "etcd compact"),
    ("defrag", "etcd defrag"),
    ("downgrade", "etcd downgrade"),
    ("frontend clean", "frontend remove --this-host"),
    ("frontend install --remove", "frontend remove"),
    ("frontend write", "render frontend"),
    ("kubeadm update", "config upload"),
    ("snapshot restore --cluster", "restore"),
    ("topology move", "etcd move"),
    ("upgrade", "etcd upgrade"),
];

/// Returns the name that a user types for a command which is stored under this name.
pub fn current_name(stored: &str) -> &str {
    let renamed = RENAMED.iter().find(|(former, _)| *former == stored);
    renamed.map_or(stored, |(_, current)| current)
}

/// Returns the name under which a command is stored. It may end with a flag.
pub fn stored_name(current: &str) -> &str {
    let renamed = RENAMED.iter().find(|(_, name)| *name == current);
    renamed.map_or(current, |(former, _)| former)
}
