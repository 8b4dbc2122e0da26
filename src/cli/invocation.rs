//! What a receipt records of a command line, and `resume` repeats.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

use etcdha_model::without_private_keys;
use etcdha_plan::Request;
use etcdha_workflow::run::Invocation;

use super::change::StateArgs;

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

/// What is known of any command line, whatever its command.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) invocation: Invocation,
    /// The state directory.
    pub(super) state: PathBuf,
    /// True for a command that changes something, unless it is a dry run.
    pub(super) is_change: bool,
}

/// Returns whether a flag's variable is left out of receipts.
pub(super) fn is_per_invocation(long: &str) -> bool {
    PER_INVOCATION.contains(&long)
}

/// The recorded arguments include flags that came from variables, and no secrets.
pub(super) fn parse(args: &[OsString], tree: &Command, matches: &ArgMatches) -> Parsed {
    let (mut command, mut matches, mut names) = (tree, matches, Vec::new());
    while let Some((name, inner)) = matches.subcommand()
        && let Some(child) = command.find_subcommand(name)
    {
        (command, matches) = (child, inner);
        names.push(name);
    }
    let mut arguments = redacted(args);
    let end = arguments.iter().position(|arg| arg == "--");
    let end = end.unwrap_or(arguments.len());
    arguments.splice(end..end, from_variables(command, matches));
    let positionals = command.get_positionals();
    let values = positionals.filter_map(|arg| matches.get_raw(arg.get_id().as_str()));
    let request = Request {
        command: names.join(" "),
        targets: values
            .flatten()
            .map(|it| it.to_string_lossy().into_owned())
            .collect(),
    };
    Parsed {
        invocation: Invocation {
            request,
            arguments,
            resumed: None,
        },
        state: StateArgs::of(matches).dir(),
        is_change: matches!(matches.try_get_one::<bool>("dry_run"), Ok(Some(false))),
    }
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
