//! The changes of a member's flags that take it from plain HTTP to mutual TLS.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_model::{EtcdUrl, Scheme};

use crate::flags::{Flags, Program};
use crate::patch::{Edit, HostMount, patch};
use crate::pod::{PathInPod, ProbeAction, ProbePort, StaticPod};
use crate::{EtcdPkiPaths, EtcdSettings, names_a_file};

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

/// Returns the static pod with these flags, and with mounts for the files that they name.
///
/// # Errors
/// Why it can't be edited, or would fail its probes.
pub fn pod_with(text: &str, changes: &Changes) -> Result<String, String> {
    let pod = StaticPod::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let etcd = Program::Etcd
        .container(&pod)
        .ok_or("no container of its manifest runs etcd")?;
    let flags = Flags::of(etcd, Program::Etcd.dialect());
    let (mut edits, mut directories) = (Vec::new(), BTreeSet::new());
    for (flag, value) in changes {
        if *flag == "listen-client-urls"
            && [&etcd.liveness, &etcd.startup]
                .into_iter()
                .flatten()
                .any(|it| needs_plain(&it.action, value))
        {
            return Err(
                "a probe uses the client port without TLS; point it at --listen-metrics-urls"
                    .to_owned(),
            );
        }
        if names_a_file(flag)
            && !matches!(pod.locate(etcd, value), PathInPod::Host { path, .. } if path == *value)
        {
            directories.extend(Path::new(value).parent().map(|it| it.display().to_string()));
        }
        let (container, name, value) = (etcd.name.value.clone(), (*flag).to_owned(), value.clone());
        edits.push(match flags.get(flag) {
            Some(_) => Edit::SetFlag {
                container,
                name,
                value,
            },
            None => Edit::AddFlag {
                container,
                name,
                value,
                after: None,
            },
        });
    }
    edits.extend(
        directories
            .into_iter()
            .zip(1..)
            .map(|(path, number)| Edit::AddMount {
                container: etcd.name.value.clone(),
                mount: HostMount {
                    volume: format!("etcd-tls-{number}"),
                    host_path: path.clone(),
                    host_type: None,
                    mount_path: path,
                    read_only: true,
                },
            }),
    );
    patch(text, &edits).map_err(|error| error.to_string())
}

/// True if a probe fails once etcd has only these client listeners.
fn needs_plain(probe: &ProbeAction, listeners: &str) -> bool {
    let urls: Vec<EtcdUrl> = listeners
        .split(',')
        .filter_map(|it| it.parse().ok())
        .collect();
    urls.iter().all(|it| it.scheme == Scheme::Https)
        && match probe {
            ProbeAction::HttpGet(get) => {
                matches!(get.port.value, ProbePort::Number(port) if urls.iter().any(|it| it.port == port))
            }
            ProbeAction::Exec(words) => !words.iter().any(|it| it.contains("https://")),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_gets_a_mount_and_keeps_the_listener_that_its_probe_needs() {
        let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  - name: etcd\n    \
                   command: [etcd, --name=a]\n    livenessProbe: {httpGet: {port: 2379}}\n";
        let listeners = |keeps_plain| {
            (
                "listen-client-urls",
                with_https("http://0.0.0.0:2379", keeps_plain),
            )
        };
        let both = pod_with(
            pod,
            &vec![listeners(true), ("cert-file", "/pki/s.crt".into())],
        )
        .unwrap();
        assert!(
            both.contains("http://0.0.0.0:2379,https://0.0.0.0:2379")
                && both.contains("mountPath: /pki"),
            "{both}"
        );
        assert!(
            pod_with(&both, &vec![listeners(false)])
                .unwrap_err()
                .contains("a probe")
        );
    }
}
