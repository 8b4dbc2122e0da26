//! The command line that a receipt records, and that `resume` repeats.
//!
//! Invariant: a resumed command changes the cluster of its receipt, or nothing.

use std::ffi::OsString;
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use etcdha_host::machine;
use etcdha_model::without_private_keys;
use etcdha_plan::{ClusterRecord, Receipt};
use etcdha_workflow::receipts::owner::{Owner, owner};

use super::error::CliError;

/// Flags that set credentials or presentation, not what a command changes. Their variables are not
/// recorded: a resumed command takes them from the environment of `resume`.
const PER_INVOCATION: [&str; 17] = [
    "accept-new",
    "cacert",
    "cert",
    "color",
    "dry-run",
    "identity",
    "key",
    "kubeconfig",
    "output",
    "quiet",
    "s3-credentials",
    "ssh-timeout",
    "state-dir",
    "timeout",
    "user",
    "verbose",
    "yes",
];

struct Invocation {
    arguments: Vec<String>,
    /// The receipt that is being resumed, until a plan has been checked against its cluster.
    resumed: Option<Receipt>,
}

fn current() -> MutexGuard<'static, Invocation> {
    static CURRENT: Mutex<Invocation> = Mutex::new(Invocation {
        arguments: Vec::new(),
        resumed: None,
    });
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether a flag's variable is left out of receipts.
pub(super) fn is_per_invocation(long: &str) -> bool {
    PER_INVOCATION.contains(&long)
}

/// Returns the arguments to record: including flags that came from variables, and without secrets.
pub(super) fn to_record(args: &[OsString], tree: &Command, matches: &ArgMatches) -> Vec<String> {
    let mut args = redacted(args);
    let (mut command, mut matches) = (tree, matches);
    while let Some((name, inner)) = matches.subcommand()
        && let Some(child) = command.find_subcommand(name)
    {
        (command, matches) = (child, inner);
    }
    let end = args.iter().position(|arg| arg == "--");
    let end = end.unwrap_or(args.len());
    args.splice(end..end, from_variables(command, matches));
    args
}

/// Returns the flags set by variables. The innermost subcommand also has the global flags.
fn from_variables(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let mut flags = Vec::new();
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        let Some(long) = arg.get_long().filter(|long| !is_per_invocation(long)) else {
            continue;
        };
        if arg.get_env().is_none() || matches.value_source(id) != Some(ValueSource::EnvVariable) {
            continue;
        }
        if arg.get_action().takes_values() {
            for value in matches.get_raw(id).into_iter().flatten() {
                let value = value.to_string_lossy();
                flags.push(format!("--{long}={}", without_private_keys(&value)));
            }
        } else if matches!(matches.try_get_one::<bool>(id), Ok(Some(true))) {
            flags.push(format!("--{long}"));
        }
    }
    flags
}

/// Returns the arguments after the program name, without passwords and keys.
pub(super) fn redacted(args: &[OsString]) -> Vec<String> {
    let is_secret = |flag: &str| matches!(flag, "--user" | "--password");
    let mut hide_next = false;
    let redact = |arg: &OsString| {
        let arg = arg.to_string_lossy();
        if std::mem::replace(&mut hide_next, is_secret(&arg)) {
            return "REDACTED".to_owned();
        }
        match arg.split_once('=') {
            Some((flag, _)) if is_secret(flag) => format!("{flag}=REDACTED"),
            _ => without_private_keys(&arg).into_owned(),
        }
    };
    args.iter().skip(1).map(redact).collect()
}

/// Sets the command line that this run's receipts record.
pub(super) fn begin(arguments: Vec<String>) {
    current().arguments = arguments;
}

/// Returns the command line that this run's receipts record.
pub(super) fn arguments() -> Vec<String> {
    current().arguments.clone()
}

/// Notes that this run continues a receipt.
pub(super) fn resume(receipt: Receipt) {
    current().resumed = Some(receipt);
}

/// Refuses a resumed command whose plan is for a different cluster than its receipt: the cluster
/// file may have been replaced since.
///
/// # Errors
/// Refusal `other-cluster`.
pub(super) fn ensure_same_cluster(cluster: Option<&ClusterRecord>) -> Result<(), CliError> {
    let Some(cluster) = cluster else {
        return Ok(());
    };
    let Some(receipt) = current().resumed.take() else {
        return Ok(());
    };
    // Two clusters may have the same private addresses. A colleague's file may use another name.
    let recorded = receipt.cluster.as_ref().map(|it| it.name.clone());
    let renamed =
        recorded.filter(|name| *name != cluster.name && receipt.is_from(&machine::name()));
    let ((Owner::Other(other), _) | (_, Some(other))) = (owner(&receipt, cluster), renamed) else {
        return Ok(());
    };
    let what = format!(
        "the interrupted command was about cluster {other}, and would now change another one, {}",
        cluster.name
    );
    let fix = format!(
        "run `etcdha {}` again yourself, with the cluster file of {other}",
        receipt.plan.command
    );
    Err(CliError::refused("other-cluster", what).fix(fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_never_reach_a_receipt() {
        for line in [
            "etcdha --user root:hush m2",
            "etcdha --user=root:hush m2",
            "etcdha --password hush m2",
        ] {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            let kept = redacted(&args).join(" ");
            assert!(
                kept.ends_with("REDACTED m2") && !kept.contains("hush"),
                "{kept}"
            );
        }
    }
}
