//! Command suggestions for users who type commands of etcdctl, kubectl, kubeadm or k3s.
//!
//! Invariant: `undo` and `resume` are never suggested for another command. clap considers them
//! similar to `update`, `remove` or `restore`.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Sequences of arguments and the command to suggest for each. The first match wins, so longer
/// sequences come before their prefixes.
const SUGGESTIONS: &[(&[&str], &str)] = &[
    (&["endpoint", "hashkv"], "etcdctl endpoint hashkv --cluster"),
    (&["endpoint"], "etcdha status"),
    (&["cluster-health"], "etcdha status"),
    (&["health"], "etcdha status"),
    (&["member", "delete"], "etcdha member remove MEMBER"),
    (
        &["member", "update"],
        "etcdctl member update ID --peer-urls=URL",
    ),
    (&["member", "ls"], "etcdha member list"),
    (&["member", "status"], "etcdha status"),
    (&["members"], "etcdha member list"),
    (&["move-leader"], "etcdha member move-leader"),
    (&["compaction"], "etcdha compact"),
    (&["get"], "etcdctl get KEY"),
    (&["put"], "etcdctl put KEY VALUE"),
    (&["del"], "etcdctl del KEY"),
    (&["txn"], "etcdctl txn"),
    (&["watch"], "etcdctl watch KEY"),
    (&["lease"], "etcdctl lease"),
    (&["auth"], "etcdctl auth"),
    (&["user"], "etcdctl user"),
    (&["role"], "etcdctl role"),
    (&["make-mirror"], "etcdctl make-mirror DEST"),
    (&["check", "perf"], "etcdctl check perf"),
    (&["hashkv"], "etcdha snapshot hashkv SNAPSHOT"),
    (&["certs", "check-expiration"], "etcdha certs check"),
    (&["check-expiration"], "etcdha certs check"),
    (&["certs", "certificate-key"], "etcdha certs gen"),
    (&["certs", "generate-csr"], "etcdha certs csr"),
    (&["certs", "list"], "etcdha certs check"),
    (&["certs", "rotate"], "etcdha certs renew"),
    (&["certificate", "rotate"], "etcdha certs renew"),
    (&["certificate"], "etcdha certs"),
    (&["renew"], "etcdha certs renew"),
    (&["config", "view"], "etcdha config show"),
    (&["config", "print"], "etcdha config show"),
    (&["config", "validate"], "etcdha config check"),
    (&["validate"], "etcdha config check"),
    (&["snapshot", "check"], "etcdha snapshot verify SNAPSHOT"),
    (&["snapshot", "ls"], "etcdha snapshot list LOCATION"),
    (&["snapshot", "delete"], "etcdha snapshot prune LOCATION"),
    (&["etcd-snapshot", "ls"], "etcdha snapshot list LOCATION"),
    (
        &["etcd-snapshot", "prune"],
        "etcdha snapshot prune LOCATION",
    ),
    (&["etcd-snapshot"], "etcdha snapshot save LOCATION"),
    (&["save"], "etcdha snapshot save LOCATION"),
    (&["backup"], "etcdha snapshot save LOCATION"),
    (&["restore"], "etcdha snapshot restore --cluster SNAPSHOT"),
    (&["join"], "etcdha member add NAME"),
    (&["add"], "etcdha member add NAME"),
    (&["remove"], "etcdha member remove MEMBER"),
    (&["delete"], "etcdha member remove MEMBER"),
    (&["replace"], "etcdha member replace NAME"),
    (&["upgrade", "plan"], "kubeadm upgrade plan"),
    (&["drain"], "etcdha frontend drain NODE"),
    (&["undrain"], "etcdha frontend undrain NODE"),
    (&["uncordon"], "etcdha frontend undrain NODE"),
    (&["lint"], "etcdha manifest lint"),
    (&["check"], "etcdha config check"),
];

/// Commands that clap must never suggest.
const NEVER_SUGGESTED: [&str; 2] = ["undo", "resume"];

/// Returns the command to use instead, if these arguments are a known command of another tool.
pub(super) fn suggestion(error: &clap::Error, args: &[OsString]) -> Option<&'static str> {
    if !matches!(
        error.kind(),
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument
    ) {
        return None;
    }
    let args: Vec<_> = args
        .iter()
        .skip(1)
        .map(|word| word.to_string_lossy())
        .collect();
    let args: Vec<&str> = args.iter().map(AsRef::as_ref).collect();
    let unknown = [ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let unknown = unknown.iter().find_map(|kind| match error.get(*kind) {
        Some(ContextValue::String(word)) => Some(word.as_str()),
        _ => None,
    })?;
    let position = args.iter().position(|word| *word == unknown)?;
    let known = SUGGESTIONS.iter().find(|(typed, _)| {
        // The pattern must end or begin with the unknown argument.
        let ends = args[..=position].ends_with(typed);
        ends || (typed.len() > 1 && args[position..].starts_with(typed))
    });
    known.map(|(_, suggestion)| *suggestion)
}

/// Removes clap's suggestions of commands that would undo or repeat an earlier change.
pub(super) fn remove_unsafe_suggestions(error: &mut clap::Error) {
    let suggested = match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) => names.clone(),
        Some(ContextValue::String(name)) => vec![name.clone()],
        _ => return,
    };
    let harmless = suggested
        .iter()
        .filter(|name| !NEVER_SUGGESTED.contains(&name.as_str()));
    let harmless: Vec<_> = harmless.cloned().collect();
    if harmless.len() == suggested.len() {
        return;
    }
    error.remove(ContextKind::SuggestedSubcommand);
    if !harmless.is_empty() {
        let names = ContextValue::Strings(harmless);
        error.insert(ContextKind::SuggestedSubcommand, names);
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
