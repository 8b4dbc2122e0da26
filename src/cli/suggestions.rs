//! Command suggestions for users who type commands of etcdctl, kubectl, kubeadm or k3s.
//!
//! Invariant: a similar spelling never leads to a command that destroys something or takes it back.
//! Only a word with the same meaning does, such as `delete` for `remove`.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The beginning of a command line, and the command to suggest for it. The first match wins, so
/// longer beginnings come before shorter ones.
const SUGGESTIONS: &[(&str, &str)] = &[
    ("endpoint hashkv", "etcdctl endpoint hashkv --cluster"),
    ("endpoint", "etcdha status"),
    ("cluster-health", "etcdha status"),
    ("health", "etcdha status"),
    ("member delete", "etcdha member remove NODE"),
    ("member rm", "etcdha member remove NODE"),
    ("etcd snapshot", "etcdha snapshot save LOCATION"),
    ("etcd members", "etcdha member list"),
    ("etcd status", "etcdha status"),
    ("member ls", "etcdha member list"),
    ("member status", "etcdha status"),
    ("members", "etcdha member list"),
    ("move-leader", "etcdha member move-leader"),
    ("restart", "etcdha member restart"),
    ("compact", "etcdha etcd compact"),
    ("defrag", "etcdha etcd defrag"),
    ("alarm disarm", "etcdha etcd disarm"),
    ("alarm", "etcdha status"),
    ("downgrade", "etcdha etcd downgrade --to VERSION"),
    ("snapshot hashkv", "etcdha snapshot verify SNAPSHOT"),
    ("compaction", "etcdha etcd compact"),
    ("get", "etcdctl get KEY"),
    ("put", "etcdctl put KEY VALUE"),
    ("del", "etcdctl del KEY"),
    ("txn", "etcdctl txn"),
    ("watch", "etcdctl watch KEY"),
    ("lease", "etcdctl lease"),
    ("auth", "etcdctl auth"),
    ("user", "etcdctl user"),
    ("role", "etcdctl role"),
    ("make-mirror", "etcdctl make-mirror DEST"),
    ("check perf", "etcdctl check perf"),
    ("check", "etcdha doctor"),
    ("hashkv", "etcdha snapshot verify SNAPSHOT"),
    ("certs check-expiration", "etcdha certs check"),
    ("check-expiration", "etcdha certs check"),
    ("certs certificate-key", "etcdha certs gen"),
    ("certs generate-csr", "etcdha certs csr"),
    ("certs list", "etcdha certs check"),
    ("certificate rotate", "etcdha certs renew"),
    ("certificate", "etcdha certs"),
    ("renew", "etcdha certs renew"),
    ("config view", "etcdha config show"),
    ("config print", "etcdha config show"),
    ("config validate", "etcdha lint"),
    ("validate", "etcdha lint"),
    ("snapshot check", "etcdha snapshot verify SNAPSHOT"),
    ("snapshot create", "etcdha snapshot save LOCATION"),
    ("snapshot ls", "etcdha snapshot list LOCATION"),
    ("snapshot delete", "etcdha snapshot prune LOCATION"),
    ("snapshot remove", "etcdha snapshot prune LOCATION"),
    ("etcd-snapshot ls", "etcdha snapshot list LOCATION"),
    ("etcd-snapshot prune", "etcdha snapshot prune LOCATION"),
    ("etcd-snapshot", "etcdha snapshot save LOCATION"),
    ("save", "etcdha snapshot save LOCATION"),
    ("backup", "etcdha snapshot save LOCATION"),
    ("schedule", "etcdha snapshot schedule"),
    (
        "join",
        "add the node to the cluster file, then: etcdha apply",
    ),
    (
        "add",
        "add the node to the cluster file, then: etcdha apply",
    ),
    (
        "node add",
        "add the node to the cluster file, then: etcdha apply",
    ),
    ("remove", "etcdha member remove NODE"),
    ("delete", "etcdha member remove NODE"),
    ("replace", "etcdha member replace NODE"),
    (
        "upgrade plan",
        "set kubernetes.version in the cluster file, then: etcdha apply --dry-run",
    ),
    ("upgrade", "etcdha etcd upgrade --to VERSION"),
    ("drain", "etcdha frontend drain NODE"),
    ("undrain", "etcdha frontend undrain NODE"),
    ("uncordon", "etcdha frontend undrain NODE"),
];

/// Commands that are never suggested because of their spelling.
const NEVER_SUGGESTED: [&str; 14] = [
    "abandon",
    "clean",
    "compact",
    "disarm",
    "downgrade",
    "prune",
    "recover",
    "remove",
    "replace",
    "reset",
    "restore",
    "revoke",
    "rotate",
    "undo",
];

/// Returns the innermost command that the arguments name, and their words without leading flags.
fn typed_command<'a>(tree: &'a Command, args: &[OsString]) -> (&'a Command, Vec<String>) {
    let mut words = Vec::new();
    let mut command = tree;
    let mut args = args.iter().skip(1).map(|word| word.to_string_lossy());
    while let Some(word) = args.next() {
        if word.starts_with('-') && command.has_subcommands() {
            let takes_value = tree.get_arguments().any(|flag| {
                let is_long = word
                    .strip_prefix("--")
                    .is_some_and(|long| flag.get_long() == Some(long));
                let is_short = flag
                    .get_short()
                    .is_some_and(|short| word == format!("-{short}"));
                (is_long || is_short) && flag.get_action().takes_values()
            });
            if takes_value {
                args.next();
            }
            continue;
        }
        words.push(word.to_string());
        match command.find_subcommand(word.as_ref()) {
            Some(inner) => command = inner,
            None => break,
        }
    }
    words.extend(args.map(String::from));
    (command, words)
}

/// Returns what to type instead, if these arguments are a known command of another tool.
pub(super) fn suggestion(error: &clap::Error, tree: &Command, args: &[OsString]) -> Option<String> {
    let unknown = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?,
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?,
        _ => return None,
    };
    let unknown = unknown.to_string();
    let (command, words) = typed_command(tree, args);
    let known = SUGGESTIONS.iter().find(|(typed, _)| {
        let typed: Vec<_> = typed.split(' ').map(str::to_owned).collect();
        words.starts_with(&typed) && typed.contains(&unknown)
    });
    match (known, command.get_name(), unknown.as_str()) {
        (Some((_, suggestion)), ..) => Some((*suggestion).to_owned()),
        (None, _, flag @ ("--json" | "--yaml")) => {
            Some(format!("use -o {} in place of {flag}", &flag[2..]))
        }
        (None, "add", "--peer-urls") => Some("etcdha member add NAME=ADDRESS".to_owned()),
        (None, name @ ("upgrade" | "downgrade"), release)
            if release.parse::<etcdha_model::EtcdVersion>().is_ok() =>
        {
            Some(format!("etcdha etcd {name} --to {release}"))
        }
        _ => None,
    }
}

/// Finds a long flag that was typed with one dash. clap would read `-fix` as `-f ix`.
pub(super) fn flag_with_one_dash<'a>(tree: &Command, args: &'a [OsString]) -> Option<&'a str> {
    let (command, _) = typed_command(tree, args);
    let words = args.iter().take_while(|word| *word != "--");
    let mut names = words.filter_map(|word| word.to_str()?.strip_prefix('-'));
    names.find(|name| {
        let mut flags = command.get_arguments().chain(tree.get_arguments());
        flags.any(|flag| flag.get_long() == Some(name))
    })
}

/// Removes clap's suggestions of hidden commands, and of those that do harm if they are not meant.
pub(super) fn remove_unsafe_suggestions(
    error: &mut clap::Error,
    tree: &Command,
    args: &[OsString],
) {
    let (command, _) = typed_command(tree, args);
    let mut names = match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) => names,
        Some(ContextValue::String(name)) => vec![name],
        _ => return,
    };
    let typed = error
        .get(ContextKind::InvalidSubcommand)
        .map(ToString::to_string)
        .unwrap_or_default();
    names.retain(|name| {
        let is_visible = command
            .get_subcommands()
            .any(|command| command.get_name() == name && !command.is_hide_set());
        // For clap, `resume` is also similar to `rescue` and `renew`, and `history` to `restor`.
        let is_far_fetched = ["resume", "history"].contains(&name.as_str())
            && strsim::damerau_levenshtein(&typed, name) > 1;
        is_visible && !is_far_fetched && !NEVER_SUGGESTED.contains(&name.as_str())
    });
    if !names.is_empty() {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(names),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::tree;

    /// Every suggestion that starts with `etcdha` names an existing command.
    #[test]
    fn suggested_commands_exist() {
        let mut tree = tree();
        tree.build();
        for (typed, suggestion) in SUGGESTIONS {
            let Some(rest) = suggestion.strip_prefix("etcdha ") else {
                continue;
            };
            let mut command = &tree;
            let args = rest.split([' ', ',']);
            for word in args.take_while(|word| word.starts_with(|c: char| c.is_ascii_lowercase())) {
                match command.find_subcommand(word) {
                    Some(found) => command = found,
                    None => panic!("{typed:?}: etcdha {rest}"),
                }
            }
            assert_ne!(command.get_name(), "etcdha", "{typed:?}");
        }
    }
}
