//! The words for keys of etcd's v2 API, which no snapshot contains.

use etcdha_model::etcd::V2Contents;

/// The most keys that a message names.
const MAX_NAMED: usize = 5;

/// What keeps such keys from being lost.
pub const FIX: &str = "move their users to the v3 API, or back them up with a v2 client";

/// Returns `keys of the v2 API (/a, /b)`.
pub fn describe(keys: &[String]) -> String {
    let mut named = keys[..keys.len().min(MAX_NAMED)].join(", ");
    if keys.len() > MAX_NAMED {
        named += &format!(" and {} more", keys.len() - MAX_NAMED);
    }
    format!("keys of the v2 API ({named})")
}

/// Says what the snapshots of a running cluster lack.
pub fn lacking(contents: &V2Contents) -> String {
    match contents {
        V2Contents::Keys(keys) => format!("snapshots lack the cluster's {}", describe(keys)),
        V2Contents::Protected => {
            "the cluster serves the v2 API with a password, and snapshots lack its keys".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_keys_are_named() {
        let keys: Vec<_> = (1..=7).map(|number| format!("/{number}")).collect();
        assert_eq!(describe(&keys[..2]), "keys of the v2 API (/1, /2)");
        assert!(describe(&keys).ends_with("/5 and 2 more)"));
    }
}
