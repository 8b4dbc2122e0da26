//! Support for etcdctl's environment variables, such as `ETCDCTL_ENDPOINTS` and `ETCDCTL_CACERT`.
//!
//! Invariant: they never override a cluster file. Without a file they are read as etcdctl reads
//! them, and our own flags take precedence. With a file they are only mentioned in a hint if no
//! member was reached. The names are those of etcdctl's global flags (`etcdctl/ctlv3/ctl.go`).

use std::sync::OnceLock;

use etcdha_clients::etcd::Credentials;
use etcdha_model::ClientUrl;
use etcdha_workflow::hosts::etcd_access::AccessRequest;
use zeroize::Zeroizing;

use super::error::CliError;

pub(super) const ENDPOINTS: &str = "ETCDCTL_ENDPOINTS";
const CACERT: &str = "ETCDCTL_CACERT";
const CERT: &str = "ETCDCTL_CERT";
const KEY: &str = "ETCDCTL_KEY";
const USER: &str = "ETCDCTL_USER";
const PASSWORD: &str = "ETCDCTL_PASSWORD";

/// A hint about variables that are set, but that this run ignored although no flag replaced them.
static IGNORED_HINT: OnceLock<String> = OnceLock::new();

/// Reads an environment variable; an empty one counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Fills in what no flag has set. A user without a password is skipped: etcdctl would prompt for
/// it.
///
/// # Errors
/// An invalid endpoint. Exit 2.
pub(super) fn fill(
    request: &mut AccessRequest,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(), CliError> {
    let pair = variable(CERT).zip(variable(KEY));
    let ca = variable(CACERT);
    if let Some(text) = variable(ENDPOINTS).filter(|_| request.endpoints.is_empty()) {
        // Like etcdctl, use TLS for an address without a scheme if a TLS file is given.
        let scheme = if ca.is_some() || pair.is_some() {
            "https"
        } else {
            "http"
        };
        let endpoints = text.split(',').map(|it| endpoint(it.trim(), scheme));
        request.endpoints = endpoints.collect::<Result<_, _>>()?;
    }
    request.cacert = request.cacert.take().or(ca.map(Into::into));
    let pair = pair.map(|(cert, key)| (cert.into(), key.into()));
    request.identity = request.identity.take().or(pair);
    request.credentials = request.credentials.take().or_else(|| user(&variable));
    Ok(())
}

fn endpoint(text: &str, scheme: &str) -> Result<ClientUrl, CliError> {
    let full = if text.contains("://") {
        text.to_owned()
    } else {
        format!("{scheme}://{text}")
    };
    full.parse().map_err(|error: etcdha_model::UrlError| {
        CliError::usage(format!("{ENDPOINTS}: {error}"))
            .fix("correct it, or name running members: --endpoints https://HOST:2379,…")
    })
}

fn user(variable: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    let stated = variable(USER)?;
    let (user, password) = match variable(PASSWORD) {
        Some(password) => (stated.as_str(), password),
        None => stated
            .split_once(':')
            .map(|(user, password)| (user, password.to_owned()))?,
    };
    Some(Credentials {
        user: user.to_owned(),
        password: Zeroizing::new(password),
    })
}

/// Records which variables are ignored in favour of a cluster file, for [`advice`].
pub(super) fn record_ignored(request: &AccessRequest, variable: impl Fn(&str) -> Option<String>) {
    if let Some(text) = ignored_hint(request, variable) {
        IGNORED_HINT.get_or_init(|| text);
    }
}

/// Returns the flags to add to connect as etcdctl does, if this run ignored its variables.
pub(super) fn advice() -> Option<&'static str> {
    IGNORED_HINT.get().map(String::as_str)
}

fn ignored_hint(
    request: &AccessRequest,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let wanted = [
        ("--endpoints", ENDPOINTS, request.endpoints.is_empty()),
        ("--cacert", CACERT, request.cacert.is_none()),
        ("--cert", CERT, request.identity.is_none()),
        ("--key", KEY, request.identity.is_none()),
    ];
    let set = wanted.iter();
    let set = set.filter(|(_, name, is_unset)| *is_unset && variable(name).is_some());
    let mut words: Vec<_> = set
        .map(|(flag, name, _)| format!("{flag} \"${name}\""))
        .collect();
    if request.credentials.is_none() && variable(USER).is_some() {
        words.push(match variable(PASSWORD) {
            Some(_) => format!("--user \"${USER}:${PASSWORD}\""),
            None => format!("--user \"${USER}\""),
        });
    }
    (!words.is_empty()).then(|| {
        format!(
            "the cluster file overrides etcdctl's variables; to reach etcd as etcdctl does, add {}",
            words.join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn request() -> AccessRequest {
        AccessRequest {
            endpoints: Vec::new(),
            cacert: None,
            identity: None,
            credentials: None,
            timeout: Duration::from_secs(1),
        }
    }

    fn fake_env<'v>(set: &'v [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'v {
        |name| {
            let mut set = set.iter();
            set.find(|(known, _)| *known == name)
                .map(|(_, value)| (*value).to_owned())
        }
    }

    #[test]
    fn variables_are_read_like_etcdctl_and_flags_win() {
        let set = [
            (ENDPOINTS, "10.0.0.1:2379, https://b:2379"),
            (CACERT, "/ca.crt"),
            (CERT, "/c.crt"),
            (KEY, "/c.key"),
            (USER, "root:a:b"),
        ];
        let mut read = request();
        fill(&mut read, fake_env(&set)).unwrap();
        let urls: Vec<_> = read.endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(urls, ["https://10.0.0.1:2379", "https://b:2379"]);
        assert_eq!(read.identity, Some(("/c.crt".into(), "/c.key".into())));
        let user = read.credentials.unwrap();
        assert_eq!(
            (user.user.as_str(), user.password.as_str()),
            ("root", "a:b")
        );

        let mut typed = AccessRequest {
            endpoints: vec!["https://c:2379".parse().unwrap()],
            cacert: Some("/own.crt".into()),
            ..request()
        };
        fill(&mut typed, fake_env(&set)).unwrap();
        assert_eq!(typed.endpoints[0].to_string(), "https://c:2379");
        assert_eq!(typed.cacert, Some("/own.crt".into()));

        let mut plain = request();
        fill(
            &mut plain,
            fake_env(&[(ENDPOINTS, "127.0.0.1:2379"), (USER, "root")]),
        )
        .unwrap();
        assert_eq!(plain.endpoints[0].to_string(), "http://127.0.0.1:2379");
        assert!(plain.credentials.is_none());
        let wrong = fill(&mut request(), fake_env(&[(ENDPOINTS, "a b")])).unwrap_err();
        assert!(wrong.one_line().starts_with(ENDPOINTS));
    }

    #[test]
    fn with_a_cluster_file_the_hint_names_variables_but_not_values() {
        assert_eq!(ignored_hint(&request(), fake_env(&[])), None);
        let set = [(CACERT, "/ca.crt"), (USER, "root"), (PASSWORD, "hush")];
        let hint = ignored_hint(&request(), fake_env(&set)).unwrap();
        assert!(
            hint.ends_with(
                "add --cacert \"$ETCDCTL_CACERT\" --user \"$ETCDCTL_USER:$ETCDCTL_PASSWORD\""
            ),
            "{hint}"
        );
    }
}
