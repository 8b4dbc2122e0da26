//! Reads and edits the file that `--config-file` names (`configYAML` in etcd's `server/embed/config.go`).

use super::EtcdSettings;
use crate::member_lists::with_scalar;
use crate::yaml::{NodeId, Tree};

/// The keys of a configuration file are the flags' names, except in the two sections for TLS.
pub(super) fn settings(tree: &Tree) -> EtcdSettings {
    let mut settings = EtcdSettings::new();
    let mut add = |flag: String, id: NodeId| {
        let scalars = std::iter::once(&id).chain(tree.items(id));
        let scalars = scalars.filter(|it| tree.scalar(**it).is_some() && !tree.is_null(**it));
        let value = Vec::from_iter(scalars.map(|it| tree.key(*it))).join(",");
        if !value.is_empty() {
            settings.insert(flag, value);
        }
    };
    for (key, value) in tree.entries(tree.root()) {
        let (prefix, side) = match tree.key(*key) {
            "client-transport-security" => ("", "client"),
            "peer-transport-security" => ("peer-", "peer"),
            flag => {
                add(flag.to_owned(), *value);
                continue;
            }
        };
        for (key, value) in tree.entries(*value) {
            match tree.key(*key) {
                key if key.starts_with("allowed-") => add(format!("{side}-cert-{key}"), *value),
                key => add(format!("{prefix}{key}"), *value),
            }
        }
    }
    settings
}

/// Returns the file with a flag set, or without a value unset.
pub(super) fn with_setting(text: &str, flag: &str, value: Option<&str>) -> Option<String> {
    let (section, key) = match flag.strip_prefix("peer-") {
        Some(key) => ("peer-transport-security", key),
        None => ("client-transport-security", flag),
    };
    match key {
        "cert-file" | "key-file" | "trusted-ca-file" | "client-cert-auth" => {
            with_scalar(text, Some(section), key, value)
        }
        _ => with_scalar(text, None, flag, value),
    }
}
