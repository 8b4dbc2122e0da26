//! Changes the addresses in a member's static pod or unit, and leaves everything else as it is.

use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClientUrl, PeerUrl};

use super::flags::{Flags, Program};
use super::patch::{Edit, PatchError, patch};
use super::pod::StaticPod;
use super::{EtcdService, ManifestError};

/// Where kubeadm looks up a member's address.
const ANNOTATION: &str = "kubeadm.kubernetes.io/etcd.advertise-client-urls";

/// The addresses of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdAddresses {
    /// The advertised client URL.
    pub client: ClientUrl,
    /// The advertised peer URL.
    pub peer: PeerUrl,
    /// Where it listens for clients.
    pub listen_client: Vec<ClientUrl>,
    /// Where it listens for peers.
    pub listen_peer: Vec<PeerUrl>,
}

/// Why the addresses can't be changed.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The text is not a pod.
    #[error(transparent)]
    Unreadable(#[from] ManifestError),
    /// No container runs etcd.
    #[error("none of its containers runs etcd")]
    NoEtcd,
    /// Why a service's addresses can't be changed .
    #[error("{0}")]
    Service(String),
    /// It is written in a way that can't be edited.
    #[error(transparent)]
    Patch(#[from] PatchError),
}

/// Returns the manifest with these addresses. A listener on all addresses is left unchanged.
pub fn readdress(text: &str, to: &EtcdAddresses) -> Result<String, AddressError> {
    let pod = StaticPod::parse(text.as_bytes())?;
    let container = Program::Etcd.container(&pod).ok_or(AddressError::NoEtcd)?;
    let flags = Flags::of(container, Program::Etcd.dialect());
    let changes = changes(&|flag| flags.list(flag).join(","), to).into_iter();
    let edit = |(flag, value): (&str, String)| Edit::SetFlag {
        container: container.name.value.clone(),
        name: flag.to_owned(),
        value,
    };
    let mut edits: Vec<_> = changes.map(edit).collect();
    if text.contains(ANNOTATION) {
        edits.push(Edit::SetAnnotation {
            key: ANNOTATION.to_owned(),
            value: to.client.to_string(),
        });
    }
    if edits.is_empty() {
        Ok(text.to_owned())
    } else {
        Ok(patch(text, &edits)?)
    }
}

/// The client URLs on which this manifest listens now, but would not with the new addresses.
/// Addresses that are not specific to a host, such as 0.0.0.0 and localhost, are left out.
pub fn dropped_client_urls(text: &str, to: &EtcdAddresses) -> Result<Vec<ClientUrl>, AddressError> {
    let pod = StaticPod::parse(text.as_bytes())?;
    let container = Program::Etcd.container(&pod).ok_or(AddressError::NoEtcd)?;
    let flags = Flags::of(container, Program::Etcd.dialect());
    Ok(dropped(&flags.list("listen-client-urls").join(","), to))
}

/// What [`readdress`] and [`dropped_client_urls`] return, for a service. The text is that of the
/// file that has the addresses.
///
/// # Errors
/// The addresses are not set there.
pub fn readdress_service<'a>(
    etcd: &'a EtcdService,
    to: &EtcdAddresses,
) -> Result<(&'a ServiceFile, String, Vec<ClientUrl>), AddressError> {
    let settings = etcd.settings().map_err(AddressError::Service)?;
    let value = |flag: &str| settings.get(flag).cloned().unwrap_or_default();
    let needed = [
        "listen-client-urls",
        "listen-peer-urls",
        "advertise-client-urls",
    ];
    if let Some(flag) = needed.into_iter().find(|flag| value(flag).is_empty()) {
        return Err(AddressError::Service(format!("nothing sets its --{flag}")));
    }
    let changes = changes(&value, to).into_iter();
    let changes: Vec<_> = changes.map(|(flag, value)| (flag, Some(value))).collect();
    let (file, text) = etcd.edit(&changes).map_err(AddressError::Service)?;
    Ok((file, text, dropped(&value("listen-client-urls"), to)))
}

/// The flags whose value changes. `value` returns the current value, or an empty string if unset.
fn changes(value: &dyn Fn(&str) -> String, to: &EtcdAddresses) -> Vec<(&'static str, String)> {
    let (name, members) = (value("name"), value("initial-cluster"));
    let members = members
        .split(',')
        .map(|member| match member.split_once('=') {
            Some((known, _)) if known == name => format!("{name}={}", to.peer),
            _ => member.to_owned(),
        });
    let mut wanted = vec![
        (
            "listen-client-urls",
            client_listeners(&value("listen-client-urls"), to),
        ),
        ("listen-peer-urls", join_urls(&to.listen_peer)),
        ("advertise-client-urls", to.client.to_string()),
        ("initial-advertise-peer-urls", to.peer.to_string()),
        ("initial-cluster", members.collect::<Vec<_>>().join(",")),
    ];
    let is_within = |one: &str, other: &str| {
        one.split(',')
            .all(|url| other.split(',').any(|it| it == url))
    };
    wanted.retain(|(flag, wanted)| {
        let found = value(flag);
        let is_same = is_within(&found, wanted) && is_within(wanted, &found);
        !(found.is_empty() || listens_on_all(&found) || is_same)
    });
    wanted
}

/// Listeners on loopback stay as they are: local tools may rely on one without TLS.
fn client_listeners(found: &str, to: &EtcdAddresses) -> String {
    let is_local = |url: &ClientUrl| url.0.host.is_loopback();
    let mut urls: Vec<_> = found
        .split(',')
        .filter_map(|it| it.parse().ok())
        .filter(is_local)
        .collect();
    let has_local = !urls.is_empty();
    let wanted = to
        .listen_client
        .iter()
        .filter(|it| !has_local || !is_local(it) || **it == to.client);
    for url in wanted {
        if !urls.contains(url) {
            urls.push(url.clone());
        }
    }
    join_urls(&urls)
}

fn listens_on_all(urls: &str) -> bool {
    urls.contains("//0.0.0.0:") || urls.contains("//[::]:")
}

fn dropped(listens: &str, to: &EtcdAddresses) -> Vec<ClientUrl> {
    if listens_on_all(listens) {
        return Vec::new();
    }
    let urls = listens.split(',').filter_map(|url| url.parse().ok());
    urls.filter(|url: &ClientUrl| !url.0.host.is_loopback() && !to.listen_client.contains(url))
        .collect()
}

fn join_urls(urls: &[impl ToString]) -> String {
    let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
    urls.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_service::tests::etcd;

    const MANIFEST: &str = include_str!("../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");

    fn at(addresses: &[&str]) -> EtcdAddresses {
        let client = |host: &&str| format!("https://{host}:2379").parse().unwrap();
        let peer = |host: &&str| format!("https://{host}:2380").parse().unwrap();
        EtcdAddresses {
            client: client(&addresses[0]),
            peer: peer(&addresses[0]),
            listen_client: [&"127.0.0.1"]
                .into_iter()
                .chain(addresses)
                .map(client)
                .collect(),
            listen_peer: addresses.iter().map(peer).collect(),
        }
    }

    #[test]
    fn only_addresses_change_in_an_environment_file() {
        let file = |client: &str, host: &str| {
            format!(
                "# ours\nETCD_NAME=m1\nETCD_LISTEN_PEER_URLS=\"https://0.0.0.0:2380\"\n\
                 ETCD_LISTEN_CLIENT_URLS={client}\r\nETCD_ADVERTISE_CLIENT_URLS = https://{host}:2379"
            )
        };
        let (old, to) = (
            file("'https://10.9.0.9:2379'", "10.9.0.9"),
            at(&["10.9.0.1"]),
        );
        let old = etcd("", &old);
        let (_, new, gone) = readdress_service(&old, &to).unwrap();
        let listens = format!("'{}'", join_urls(&to.listen_client));
        assert_eq!(new, file(&listens, "10.9.0.1"));
        assert_eq!(join_urls(&gone), "https://10.9.0.9:2379");
        assert!(readdress_service(&etcd("", "ETCD_NAME=m1\n"), &to).is_err());
    }

    #[test]
    fn only_host_specific_urls_count_as_dropped() {
        let dropped_for = |listens: &str| {
            let own = "--listen-client-urls=";
            let mut lines: Vec<_> = MANIFEST.lines().map(str::to_owned).collect();
            let line = lines.iter_mut().find(|line| line.contains(own)).unwrap();
            let start = line.find(own).unwrap() + own.len();
            line.replace_range(start.., listens);
            let dropped_client_urls =
                dropped_client_urls(&lines.join("\n"), &at(&["10.9.0.1"])).unwrap();
            join_urls(&dropped_client_urls)
        };
        let old = "https://10.9.0.9:2379";
        assert_eq!(
            dropped_for(&format!(
                "https://127.0.0.1:2379,{old},https://10.9.0.1:2379"
            )),
            old
        );
        assert_eq!(dropped_for("https://0.0.0.0:2379"), "");
        assert_eq!(dropped_for("https://localhost:2379"), "");
    }

    #[test]
    fn only_addresses_change_and_the_same_ones_change_nothing() {
        let moved = readdress(MANIFEST, &at(&["10.9.0.1", "10.9.0.2"])).unwrap();
        let changed = MANIFEST
            .lines()
            .zip(moved.lines())
            .filter(|(old, new)| old != new);
        let changed: Vec<_> = changed.map(|(_, new)| new.trim()).collect();
        insta::assert_snapshot!(changed.join("\n"), @r"
        kubeadm.kubernetes.io/etcd.advertise-client-urls: https://10.9.0.1:2379
        - --advertise-client-urls=https://10.9.0.1:2379
        - --initial-advertise-peer-urls=https://10.9.0.1:2380
        - --initial-cluster=m1=https://10.9.0.1:2380
        - --listen-client-urls=https://127.0.0.1:2379,https://10.9.0.1:2379,https://10.9.0.2:2379
        - --listen-peer-urls=https://10.9.0.1:2380,https://10.9.0.2:2380
        ");
        assert_eq!(MANIFEST.lines().count(), moved.lines().count());
        assert_eq!(
            readdress(&moved, &at(&["10.9.0.1", "10.9.0.2"])).unwrap(),
            moved
        );
        assert!(readdress("a: 1", &at(&["10.9.0.1"])).is_err());
    }
}
