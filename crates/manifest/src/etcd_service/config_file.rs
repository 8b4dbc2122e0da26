//! Reads and edits the file that `--config-file` names.
//!
//! Its keys are the JSON tags of `Config`, `configJSON` and `securityConfig` in etcd's
//! `server/embed/config.go` (v3.7.1, and the releases before it). Most are the names of the flags.
//! etcd ignores a key that it does not know, and exits if a value has another type than its field.

use super::EtcdSettings;
use crate::etcd_flags::{Kind, find};
use crate::yaml::edit::{Typed, with_value, without_entry};
use crate::yaml::{NodeId, Scalar, Tree};

const CLIENT_SECTION: &str = "client-transport-security";
pub(super) const PEER_SECTION: &str = "peer-transport-security";

/// The only flag outside the sections whose key is spelled differently.
const CATCH_UP_FLAG: &str = "experimental-snapshot-catchup-entries";
const CATCH_UP_KEY: &str = "experimental-snapshot-catch-up-entries";

/// The keys that both sections have, other than those that begin with `allowed-`.
const SECTION_KEYS: [&str; 8] = [
    "auto-tls",
    "cert-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "key-file",
    "skip-client-san-verification",
    "trusted-ca-file",
];

/// The keys whose values are lists. Other flags with several values take a string with commas.
const LIST_KEYS: [&str; 5] = [
    "allowed-cn",
    "allowed-hostname",
    "cipher-suites",
    "log-output",
    "log-outputs",
];

/// Returns the value of each flag that the file sets.
pub(super) fn settings(tree: &Tree) -> EtcdSettings {
    let mut settings = EtcdSettings::new();
    for (flag, node) in entries(tree) {
        let value = match tree.scalar(node) {
            // YAML has more words for a boolean than a flag has, such as `yes`.
            Some(Scalar::Bool(value)) if kind_of(&flag) == Some(Kind::Boolean) => value.to_string(),
            _ => {
                let scalars = std::iter::once(&node).chain(tree.items(node));
                let scalars =
                    scalars.filter(|id| tree.scalar(**id).is_some() && !tree.is_null(**id));
                Vec::from_iter(scalars.map(|id| tree.key(*id))).join(",")
            }
        };
        if !value.is_empty() {
            settings.insert(flag, value);
        }
    }
    settings
}

/// Returns each entry of the file by the name of its flag, even if it has no value. A section that
/// is null is listed under its own name.
pub(super) fn entries(tree: &Tree) -> Vec<(String, NodeId)> {
    let mut all = Vec::new();
    for &(key, value) in tree.entries(tree.root()) {
        let (prefix, side) = match tree.key(key) {
            CLIENT_SECTION if !tree.is_null(value) => ("", "client"),
            PEER_SECTION if !tree.is_null(value) => ("peer-", "peer"),
            key => {
                let flag = if key == CATCH_UP_KEY {
                    CATCH_UP_FLAG
                } else {
                    key
                };
                all.push((flag.to_owned(), value));
                continue;
            }
        };
        for &(key, value) in tree.entries(value) {
            let flag = match tree.key(key) {
                key if key.starts_with("allowed-") => format!("{side}-cert-{key}"),
                key => format!("{prefix}{key}"),
            };
            all.push((flag, value));
        }
    }
    all
}

/// Returns the file with a flag set. Without a value its entry is deleted, because etcd 3.6 takes
/// even a null for a setting (`configFromFile`, v3.6.14).
pub(super) fn with_setting(text: &str, flag: &str, value: Option<&str>) -> Option<String> {
    let (section, key) = key_of(flag);
    let Some(value) = value else {
        // The flag's own name also reads as that setting, even where etcd ignores it.
        return without_entry(&without_entry(text, section, key)?, None, flag);
    };
    let items = Vec::from_iter(value.split(',').map(str::to_owned));
    let value = match kind_of(flag) {
        _ if LIST_KEYS.contains(&key) => Typed::List(&items),
        Some(Kind::Text | Kind::File | Kind::Directory) => Typed::Text(value),
        _ => Typed::guess(value),
    };
    with_value(text, section, key, value)
}

/// Describes the type that etcd needs for a flag's key, if this value has another one.
pub(super) fn expected_type(tree: &Tree, flag: &str, value: NodeId) -> Option<&'static str> {
    let scalar = tree.scalar(value);
    let (has_type, expected) = match kind_of(flag)? {
        _ if is_ignored_in_file(flag) || tree.is_null(value) => return None,
        _ if LIST_KEYS.contains(&key_of(flag).1) => (scalar.is_none(), "a list"),
        Kind::Boolean => (matches!(scalar, Some(Scalar::Bool(_))), "true or false"),
        Kind::Number => (is_number(scalar.as_ref()), "a number"),
        Kind::Duration => (is_number(scalar.as_ref()), "a number of nanoseconds"),
        Kind::Ignored => return None,
        Kind::Text | Kind::Urls | Kind::File | Kind::Directory => {
            (matches!(scalar, Some(Scalar::Text(_))), "a string")
        }
    };
    (!has_type).then_some(expected)
}

fn is_number(scalar: Option<&Scalar>) -> bool {
    matches!(scalar, Some(Scalar::Int(_) | Scalar::Number(_)))
}

/// Returns true for a flag that has no key of its name in the releases from 3.6 on.
pub(crate) fn is_ignored_in_file(flag: &str) -> bool {
    let is_of_discovery = flag.starts_with("discovery-") && !flag.starts_with("discovery-srv");
    is_of_discovery
        || flag.starts_with("raft-")
        || flag.starts_with("socket-reuse-")
        || flag.ends_with("-crl-file")
        || matches!(flag, "config-file" | "version")
}

/// Returns the section and the key that stand for a flag.
fn key_of(flag: &str) -> (Option<&'static str>, &str) {
    let (section, key) = match flag.strip_prefix("peer-") {
        Some(key) => (PEER_SECTION, key),
        None => (CLIENT_SECTION, flag),
    };
    match key {
        "cert-allowed-cn" => (Some(section), "allowed-cn"),
        "cert-allowed-hostname" | "client-cert-allowed-hostname" => {
            (Some(section), "allowed-hostname")
        }
        CATCH_UP_FLAG => (None, CATCH_UP_KEY),
        _ if SECTION_KEYS.contains(&key) => (Some(section), key),
        _ => (None, flag),
    }
}

fn kind_of(flag: &str) -> Option<Kind> {
    find(flag).map(|known| known.kind)
}
