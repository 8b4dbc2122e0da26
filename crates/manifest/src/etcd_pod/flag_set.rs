//! A member's final flags: kubeadm's set for the release, with the operator's overrides applied.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use etcdha_model::{EtcdUrl, EtcdVersion, ExtraArg, Host, PeerUrl, Scheme};

use super::config::{ClusterState, EtcdConfig, RenderError};
use crate::etcd_flags::{self, Kind};

/// kubeadm's interval for progress notifications, which tell the apiserver's watches the latest
/// revision.
const PROGRESS_INTERVAL: &str = "5s";

/// kubeadm's feature gates, from etcd 3.6 on.
pub(crate) const DEFAULT_GATES: &str = "InitialCorruptCheck=true";

/// The flag for that interval, and its name before etcd 3.6.
const PROGRESS_FLAGS: [&str; 2] = [
    "watch-progress-notify-interval",
    "experimental-watch-progress-notify-interval",
];

/// What enables the initial check for corruption before etcd 3.6.
const CORRUPT_CHECK_FLAG: &str = "experimental-initial-corrupt-check";

/// The flags that come from other fields of the cluster file than `extraArgs`, or from the members.
const DERIVED: [&str; 20] = [
    "advertise-client-urls",
    "cert-file",
    "client-cert-auth",
    "data-dir",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "key-file",
    "listen-client-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
    "name",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-key-file",
    "peer-trusted-ca-file",
    "quota-backend-bytes",
    "snapshot-count",
    "trusted-ca-file",
];

/// Returns true if a rendered member gets this flag from other fields than `extraArgs`.
pub fn is_derived_flag(name: &str) -> bool {
    DERIVED.contains(&name)
}

/// Returns true if a rendered member of some release has this flag without being asked for it.
pub fn is_default_flag(name: &str, value: &str) -> bool {
    match name {
        "feature-gates" => value == DEFAULT_GATES,
        CORRUPT_CHECK_FLAG => value == "true",
        _ => PROGRESS_FLAGS.contains(&name) && value == PROGRESS_INTERVAL,
    }
}

/// Name and value of every flag, sorted by name; a repeated name keeps its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FlagSet(Vec<(String, String)>);

impl FlagSet {
    /// Builds the flags of a member.
    ///
    /// # Errors
    /// etcd would reject them, or would start with settings other than those intended.
    pub(crate) fn of(config: &EtcdConfig) -> Result<Self, RenderError> {
        check_initial_cluster(config)?;
        check_release(&config.version, &config.extra_args)?;
        let mut flags = address_flags(config);
        flags.extend(cluster_flags(config));
        flags.extend(path_flags(config));
        flags.extend(release_flags(config));
        // `discover` relies on these two functions to recognize what it may leave out of the cluster file.
        #[cfg(test)]
        assert!(
            flags
                .iter()
                .all(|(name, value)| is_derived_flag(name) || is_default_flag(name, value))
        );
        let mut flags: Vec<(String, String)> = flags
            .into_iter()
            .filter(|(name, value)| {
                !config.extra_args.iter().any(|extra| {
                    extra.name == *name || etcd_flags::supersedes(name, value, &extra.name)
                })
            })
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let extra = config.extra_args.iter();
        flags.extend(extra.map(|extra| (extra.name.clone(), extra.value.clone())));
        flags.sort_by(|a, b| a.0.cmp(&b.0));
        for (name, value) in &flags {
            check_flag(&config.version, name, value)?;
        }
        Ok(Self(flags))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The flags that newer kubeadms set for every member, in the spelling of the release.
    fn kubeadm_defaults(version: &EtcdVersion) -> Vec<(&'static str, String)> {
        let knows = |name| etcd_flags::knows(version, name);
        let mut flags = Vec::new();
        if knows("feature-gates") {
            flags.push(("feature-gates", DEFAULT_GATES.into()));
        } else if knows(CORRUPT_CHECK_FLAG) {
            flags.push((CORRUPT_CHECK_FLAG, "true".into()));
        }
        if let Some(name) = PROGRESS_FLAGS.into_iter().find(|name| knows(name)) {
            flags.push((name, PROGRESS_INTERVAL.into()));
        }
        flags
    }

    /// The effective value: etcd uses the last one.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.iter()
            .filter(|(found, _)| *found == name)
            .last()
            .map(|(_, value)| value)
    }
}

type Pair = (&'static str, String);

fn address_flags(config: &EtcdConfig) -> Vec<Pair> {
    let client = config
        .client_url(config.urls.client_host.clone())
        .to_string();
    let peer = config.peer_url(config.urls.peer_host.clone()).to_string();
    let extra = || config.extra_listen_addresses.iter().map(|ip| Host::Ip(*ip));
    let loopback = loopback(config.advertise_address);
    let clients = std::iter::once(Host::Ip(loopback))
        .chain(std::iter::once(Host::Ip(config.advertise_address)))
        .chain(extra())
        .map(|host| config.client_url(Some(host)).to_string());
    let peers = std::iter::once(Host::Ip(config.advertise_address))
        .chain(extra())
        .map(|host| config.peer_url(Some(host)).to_string());
    let host = Host::Ip(loopback);
    let metrics = EtcdUrl {
        scheme: Scheme::Http,
        host,
        port: config.ports.metrics,
    };
    vec![
        ("advertise-client-urls", client),
        ("initial-advertise-peer-urls", peer),
        ("listen-client-urls", join(clients)),
        ("listen-metrics-urls", metrics.to_string()),
        ("listen-peer-urls", join(peers)),
    ]
}

/// The loopback address of the family of `address`, on which the local apiserver dials etcd.
pub(crate) fn loopback(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    }
}

fn join(urls: impl Iterator<Item = String>) -> String {
    let mut seen: Vec<String> = Vec::new();
    for url in urls {
        if !seen.contains(&url) {
            seen.push(url);
        }
    }
    seen.join(",")
}

fn cluster_flags(config: &EtcdConfig) -> Vec<Pair> {
    let mut flags = vec![
        ("name", config.member.clone()),
        (
            "initial-cluster",
            format_initial_cluster(&config.initial_cluster),
        ),
    ];
    // Like kubeadm, omit the flag for a new cluster, which is etcd's default.
    if config.state == ClusterState::Existing {
        flags.push(("initial-cluster-state", "existing".into()));
    }
    if let Some(token) = &config.cluster_token {
        flags.push(("initial-cluster-token", token.clone()));
    }
    flags
}

fn format_initial_cluster(members: &[(String, PeerUrl)]) -> String {
    let pairs: Vec<String> = members
        .iter()
        .map(|(name, url)| format!("{name}={url}"))
        .collect();
    pairs.join(",")
}

fn path_flags(config: &EtcdConfig) -> Vec<Pair> {
    let path = |path: &Path| path.to_string_lossy().into_owned();
    let pki = &config.pki;
    let mut flags = vec![("data-dir", path(&config.data_dir))];
    if !config.urls.plain_clients {
        flags.extend([
            ("cert-file", path(&pki.server_cert)),
            ("client-cert-auth", "true".into()),
            ("key-file", path(&pki.server_key)),
            ("trusted-ca-file", path(&pki.trusted_ca)),
        ]);
    }
    if !config.urls.plain_peers {
        flags.extend([
            ("peer-cert-file", path(&pki.peer_cert)),
            ("peer-client-cert-auth", "true".into()),
            ("peer-key-file", path(&pki.peer_key)),
            ("peer-trusted-ca-file", path(&pki.peer_trusted_ca)),
        ]);
    }
    flags
}

/// The flags whose name depends on the release.
fn release_flags(config: &EtcdConfig) -> Vec<Pair> {
    let mut flags = vec![("snapshot-count", config.snapshot_count.to_string())];
    if let Some(quota) = config.quota_backend_bytes {
        flags.push(("quota-backend-bytes", quota.to_string()));
    }
    flags.extend(FlagSet::kubeadm_defaults(&config.version));
    flags
}

fn check_initial_cluster(config: &EtcdConfig) -> Result<(), RenderError> {
    let overridden = |name| config.extra_args.iter().any(|extra| extra.name == name);
    if overridden("initial-cluster") {
        return Ok(());
    }
    let mut owners: HashMap<&PeerUrl, &str> = HashMap::new();
    for (name, url) in &config.initial_cluster {
        if let Some(first) = owners.insert(url, name) {
            let (first, second) = (first.to_owned(), name.clone());
            return Err(RenderError::DuplicateUrl {
                url: url.to_string(),
                first,
                second,
            });
        }
    }
    let own_url = PeerUrl(config.peer_url(config.urls.peer_host.clone()));
    let listed = |(name, url): &(String, PeerUrl)| {
        *name == config.member && (overridden("initial-advertise-peer-urls") || *url == own_url)
    };
    if !config.initial_cluster.iter().any(listed) {
        return Err(RenderError::NotListed {
            name: config.name.clone(),
            url: own_url.to_string(),
            found: format_initial_cluster(&config.initial_cluster),
        });
    }
    let alone = config
        .initial_cluster
        .iter()
        .all(|(name, _)| *name == config.member);
    if alone && config.state == ClusterState::Existing {
        return Err(RenderError::ExistingAlone {
            name: config.name.clone(),
        });
    }
    Ok(())
}

/// Checks that etcdha knows the release's flags, and that the release accepts the extra ones.
///
/// # Errors
/// The release is unsupported, or a flag is unknown to it or given in both spellings.
pub fn check_release(version: &EtcdVersion, extra_args: &[ExtraArg]) -> Result<(), RenderError> {
    if let Some(too_new) = version.too_new() {
        return Err(RenderError::UnknownRelease(too_new));
    }
    for arg in extra_args {
        check_flag(version, &arg.name, &arg.value)?;
    }
    for old in extra_args {
        let mut others = extra_args.iter();
        if let Some(new) = others.find(|it| etcd_flags::supersedes(&it.name, &it.value, &old.name))
        {
            let (old, new) = (old.name.clone(), new.name.clone());
            return Err(RenderError::BothSpellings { old, new });
        }
    }
    Ok(())
}

fn check_flag(version: &EtcdVersion, name: &str, value: &str) -> Result<(), RenderError> {
    let known = etcd_flags::find(name).filter(|flag| flag.is_in(version));
    let Some(known) = known else {
        let near = etcd_flags::replacement(name, version)
            .or_else(|| etcd_flags::nearest(name).map(|near| format!("--{near}")))
            .filter(|near| near.trim_start_matches('-') != name);
        let hint = near.map_or_else(String::new, |near| format!("; expected {near}"));
        let (name, version) = (name.to_owned(), version.clone());
        return Err(RenderError::UnknownFlag {
            name,
            version,
            hint,
        });
    };
    if value.chars().any(char::is_control) {
        return Err(RenderError::Value {
            name: name.to_owned(),
            value: value.to_owned(),
        });
    }
    let is_path = matches!(known.kind, Kind::File | Kind::Directory);
    if is_path && (!value.starts_with('/') || value.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(RenderError::Path {
            flag: name.to_owned(),
            found: value.to_owned(),
        });
    }
    Ok(())
}
