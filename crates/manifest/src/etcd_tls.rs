//! The changes of a member's flags that take it from plain HTTP to mutual TLS.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::{EtcdPkiPaths, EtcdSettings};

/// One restart of every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// It gets its certificates, so that it can call peers that have TLS.
    Certificates,
    /// The same, and it serves clients with and without TLS on one port.
    BothWays,
    /// It serves its peers with TLS only.
    Peers,
    /// It serves its clients with TLS only.
    Clients,
}

/// Flags and their new values.
pub type Changes = Vec<(&'static str, String)>;

impl Round {
    /// The flags that do not have their values yet.
    pub fn changes(self, settings: &EtcdSettings, pki: &EtcdPkiPaths) -> Changes {
        let urls = |flag: &'static str, keeps_plain: bool| {
            Some((flag, with_https(settings.get(flag)?, keeps_plain)))
        };
        let mut wanted: Changes = match self {
            Self::Certificates => file_flags(settings, pki),
            Self::BothWays => urls("listen-client-urls", true)
                .into_iter()
                .chain(file_flags(settings, pki))
                .collect(),
            Self::Peers => [
                "listen-peer-urls",
                "initial-advertise-peer-urls",
                "initial-cluster",
            ]
            .into_iter()
            .filter_map(|it| urls(it, false))
            .collect(),
            Self::Clients => ["listen-client-urls", "advertise-client-urls"]
                .into_iter()
                .filter_map(|it| urls(it, false))
                .collect(),
        };
        wanted.retain(|(flag, value)| settings.get(*flag) != Some(value));
        wanted
    }
}

/// A side that has a certificate already stays as it is.
fn file_flags(settings: &EtcdSettings, pki: &EtcdPkiPaths) -> Changes {
    let sides = [
        (
            [
                "cert-file",
                "key-file",
                "trusted-ca-file",
                "client-cert-auth",
            ],
            [&pki.server_cert, &pki.server_key, &pki.trusted_ca],
        ),
        (
            [
                "peer-cert-file",
                "peer-key-file",
                "peer-trusted-ca-file",
                "peer-client-cert-auth",
            ],
            [&pki.peer_cert, &pki.peer_key, &pki.peer_trusted_ca],
        ),
    ];
    let lacking = sides
        .into_iter()
        .filter(|(flags, _)| settings.get(flags[0]).is_none_or(String::is_empty));
    let values = |paths: [&PathBuf; 3]| {
        paths
            .map(|it| it.display().to_string())
            .into_iter()
            .chain(["true".to_owned()])
    };
    lacking
        .flat_map(|(flags, paths)| flags.into_iter().zip(values(paths)))
        .collect()
}

fn with_https(list: &str, keeps_plain: bool) -> String {
    let secure = list.replace("http://", "https://");
    let all = list
        .split(',')
        .filter(|_| keeps_plain)
        .chain(secure.split(','));
    let mut seen = BTreeSet::new();
    Vec::from_iter(all.map(str::trim).filter(|it| seen.insert(*it))).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_edit::pod_with;

    #[test]
    fn a_pod_gets_a_mount_and_keeps_the_listener_that_its_probe_needs() {
        let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  - name: etcd\n    \
                   command: [etcd, --name=a]\n    livenessProbe: {httpGet: {port: 2379}}\n";
        let listeners = |keeps_plain| {
            (
                "listen-client-urls".to_owned(),
                Some(with_https("http://0.0.0.0:2379", keeps_plain)),
            )
        };
        let both = pod_with(
            pod,
            &[
                listeners(true),
                ("cert-file".into(), Some("/pki/s.crt".into())),
            ]
            .into(),
        )
        .unwrap();
        assert!(
            both.contains("http://0.0.0.0:2379,https://0.0.0.0:2379")
                && both.contains("mountPath: /pki"),
            "{both}"
        );
        assert!(
            pod_with(&both, &[listeners(false)].into())
                .unwrap_err()
                .contains("a probe")
        );
    }
}
