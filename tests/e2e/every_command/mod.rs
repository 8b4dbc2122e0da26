//! Every command finishes its job, and leaves no secret where it does not belong, when it runs with its
//! defaults.
//!
//! A marked value is put into etcd, and every private key and credential is noted. Each command that
//! has `--yes` then runs on a plain etcd and on Kubernetes. After each, the test searches its output,
//! the operator's files, the store, and the hosts that have left. After each that exits with 0, it also
//! looks for work that the command has left (`open_work.rs`), for outdated files in the next backup, and
//! for flags that kubeadm would undo. It reports all that it finds.
//!
//! A new command needs a case in `plain.rs` and in `kubernetes.rs`.

mod case;
mod kubernetes;
pub(crate) mod midway;
pub(crate) mod next_backup;
mod next_upgrade;
mod open_work;
mod plain;
mod scene;
mod secrets;

use std::collections::BTreeSet;

use etcdha::cli::tree;

use self::case::Case;

#[test]
fn each_finishes_and_leaks_nothing_on_a_plain_etcd() {
    plain::scene().play(&plain::cases());
}

#[test]
fn each_finishes_and_leaks_nothing_on_kubernetes() {
    kubernetes::scene().play(&kubernetes::cases());
}

/// Returns the commands below `parent` that have `--yes`, each as its words.
fn changing_commands(parent: &clap::Command) -> Vec<String> {
    let mut found = Vec::new();
    for command in parent.get_subcommands().filter(|it| !it.is_hide_set()) {
        let name = command.get_name();
        let mut flags = command.get_arguments();
        found.extend(
            flags
                .any(|it| it.get_long() == Some("yes"))
                .then(|| name.to_owned()),
        );
        let below = changing_commands(command).into_iter();
        found.extend(below.map(|words| format!("{name} {words}")));
    }
    found
}

#[test]
fn every_command_that_has_yes_has_a_case() {
    let commands = changing_commands(&tree());
    assert!(commands.len() > 40, "{commands:?}");
    for (file, cases) in [
        ("plain.rs", plain::cases()),
        ("kubernetes.rs", kubernetes::cases()),
    ] {
        let command_of = |case: &Case| {
            let line = format!("{} ", case.line);
            let found = commands
                .iter()
                .find(|it| line.starts_with(&format!("{it} ")));
            found.unwrap_or_else(|| panic!("{file}: {line}is no command with --yes"))
        };
        let covered = BTreeSet::from_iter(cases.iter().map(command_of));
        let missing = Vec::from_iter(commands.iter().filter(|it| !covered.contains(it)));
        assert!(missing.is_empty(), "{file} has no case for {missing:?}");
    }
}
