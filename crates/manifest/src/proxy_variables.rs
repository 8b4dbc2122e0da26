//! Decides whether a Go program would send its requests through an HTTP proxy, and extends
//! `NO_PROXY` so that it does not.
//!
//! Go compares `NO_PROXY` with the host as the URL spells it, and does not resolve it. A name that
//! exists only on the nodes therefore needs its own entry, even if its network has one.
//! Source: the documentation of `golang.org/x/net/http/httpproxy`.

use std::collections::BTreeMap;

use etcdha_model::{Host, no_proxy_covers};

/// Go uses the first of these that is not empty.
const PROXY_VARIABLES: [&str; 2] = ["HTTPS_PROXY", "https_proxy"];
const BYPASS_VARIABLES: [&str; 2] = ["NO_PROXY", "no_proxy"];

/// A new value for the variable that lists the hosts which are reached without the proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bypass {
    /// The variable that Go reads in this environment.
    pub variable: &'static str,
    /// Its present value, which is empty if it is not set.
    pub before: String,
    /// Its value with the missing hosts.
    pub after: String,
}

/// Returns the change after which a program with this environment reaches all `hosts` directly, or
/// `None` if it does so already.
pub fn bypass(environment: &BTreeMap<String, String>, hosts: &[Host]) -> Option<Bypass> {
    first_set(environment, PROXY_VARIABLES)?;
    let (variable, before) =
        first_set(environment, BYPASS_VARIABLES).unwrap_or((BYPASS_VARIABLES[0], ""));
    let mut after = before.to_owned();
    for host in hosts {
        // An entry with a port does not count, because a second one for the host does no harm.
        if host.is_loopback() || after.split(',').any(|entry| no_proxy_covers(entry, host)) {
            continue;
        }
        if !after.is_empty() {
            after.push(',');
        }
        after.push_str(&host.bare());
    }
    (after != before).then(|| Bypass {
        variable,
        before: before.to_owned(),
        after,
    })
}

/// Returns true for the name of a variable that configures an HTTP proxy.
pub fn is_proxy_variable(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with("_proxy")
}

fn first_set<'a>(
    environment: &'a BTreeMap<String, String>,
    names: [&'static str; 2],
) -> Option<(&'static str, &'a str)> {
    names.into_iter().find_map(|name| {
        let value = environment.get(name)?;
        (!value.is_empty()).then_some((name, value.as_str()))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn environment(variables: &[(&str, &str)]) -> BTreeMap<String, String> {
        let owned = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        owned.collect()
    }

    fn hosts() -> [Host; 2] {
        ["api.prod.internal", "10.0.0.12"].map(|host| host.parse().unwrap())
    }

    #[test]
    fn only_hosts_that_go_would_send_to_the_proxy_are_added() {
        for (list, added) in [
            ("10.0.0.0/24,.svc", ",api.prod.internal"),
            (" .Internal ,10.0.0.1", ",10.0.0.12"),
            ("*.prod.internal,10.0.0.12", ""),
            ("prod.internal,10.0.0.0/8", ""),
            ("*", ""),
            (
                ".api.prod.internal,10.0.0.*",
                ",api.prod.internal,10.0.0.12",
            ),
            ("od.internal,10.0.0.12:80", ",api.prod.internal,10.0.0.12"),
        ] {
            let variables = environment(&[("https_proxy", "http://p"), ("no_proxy", list)]);
            let after = bypass(&variables, &hosts()).map(|change| change.after);
            assert_eq!(after.as_deref().unwrap_or(list), format!("{list}{added}"));
        }
    }

    #[test]
    fn the_variable_that_go_reads_is_changed() {
        let changed = |variables: &[(&str, &str)]| {
            bypass(&environment(variables), &hosts()).map(|change| change.variable)
        };
        let proxy = ("HTTPS_PROXY", "http://p");
        assert_eq!(changed(&[("HTTP_PROXY", "http://p")]), None);
        assert_eq!(changed(&[("HTTPS_PROXY", "")]), None);
        assert_eq!(changed(&[proxy]), Some("NO_PROXY"));
        let both = [proxy, ("NO_PROXY", "a"), ("no_proxy", "*")];
        assert_eq!(changed(&both), Some("NO_PROXY"));
        let lower = [proxy, ("NO_PROXY", ""), ("no_proxy", "a")];
        assert_eq!(changed(&lower), Some("no_proxy"));
    }

    proptest! {
        #[test]
        fn one_change_is_enough_and_keeps_the_old_entries(list in "[a-z0-9.,*/: ]{0,30}") {
            let mut variables = environment(&[("HTTPS_PROXY", "p"), ("NO_PROXY", &list)]);
            if let Some(change) = bypass(&variables, &hosts()) {
                prop_assert!(change.after.starts_with(&list));
                variables.insert(change.variable.to_owned(), change.after);
            }
            prop_assert_eq!(bypass(&variables, &hosts()), None);
        }
    }
}
