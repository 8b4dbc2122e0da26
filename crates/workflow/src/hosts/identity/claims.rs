//! The identity that a file on a host claims for that host, and whether it matches a member.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_model::{EtcdUrl, Host, MemberSpec};

/// The kind of file that a claim comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// etcd's manifest, unit or environment file.
    EtcdConfig,
    /// A member's database.
    Data,
    /// The manifest of an apiserver.
    Apiserver,
    /// A serving certificate.
    Certificate,
}

/// Names and addresses that a file gives its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) source: Source,
    /// The file's path on the host.
    pub(super) path: PathBuf,
    /// Only the names that identify a host.
    pub(super) names: Vec<String>,
    /// Only the addresses that identify a host.
    pub(super) addresses: Vec<IpAddr>,
}

/// How a claim from etcd's configuration or data matches a member of the cluster file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClaimMatch {
    /// It is that member.
    Same,
    /// It has the name and none of the addresses.
    Moved,
    /// Neither.
    Different,
    /// It has no identifying name or address.
    Inconclusive,
}

/// Names that hosts share: etcd's default, and those of every machine and every apiserver.
const SHARED_NAMES: [&str; 3] = ["default", "localhost", "localhost.localdomain"];

impl Claim {
    pub(super) fn new(
        source: Source,
        path: PathBuf,
        names: impl IntoIterator<Item = String>,
        addresses: impl IntoIterator<Item = IpAddr>,
    ) -> Self {
        let is_identifying = |name: &String| {
            let is_shared = SHARED_NAMES.contains(&name.as_str()) || name.starts_with("kubernetes");
            !name.is_empty() && !name.starts_with('*') && !is_shared
        };
        Self {
            source,
            path,
            names: names.into_iter().filter(is_identifying).collect(),
            addresses: addresses
                .into_iter()
                .filter(|it| is_distinct(*it))
                .collect(),
        }
    }

    /// Builds a claim from a member's name and its URLs, whose hosts may be DNS names.
    pub(super) fn of_member<'u>(
        source: Source,
        path: PathBuf,
        name: Option<&str>,
        urls: impl IntoIterator<Item = &'u str>,
    ) -> Self {
        let mut names: Vec<String> = name.into_iter().map(str::to_owned).collect();
        let mut addresses = Vec::new();
        for url in urls
            .into_iter()
            .filter_map(|url| url.parse::<EtcdUrl>().ok())
        {
            match url.host {
                Host::Ip(ip) if !addresses.contains(&ip) => addresses.push(ip),
                Host::Ip(_) => {}
                Host::Dns(host) => names.push(host),
            }
        }
        Self::new(source, path, names, addresses)
    }

    pub(super) fn matches_member(&self, member: &MemberSpec) -> ClaimMatch {
        let has_name = self.names.iter().any(|name| same_name(name, member));
        let has_address = self.has_address_of(member);
        match (has_name, has_address, self.addresses.is_empty()) {
            (_, true, _) | (true, _, true) => ClaimMatch::Same,
            (true, false, false) => ClaimMatch::Moved,
            (false, false, true) if self.names.is_empty() => ClaimMatch::Inconclusive,
            (false, false, _) => ClaimMatch::Different,
        }
    }

    /// True if the claim has any of the member's names or addresses.
    pub(super) fn names_host(&self, member: &MemberSpec) -> bool {
        self.has_address_of(member) || self.names.iter().any(|name| same_name(name, member))
    }

    fn has_address_of(&self, member: &MemberSpec) -> bool {
        let mut own = member.addresses();
        own.any(|address| self.addresses.contains(&address))
    }

    /// The path that the operator should move away if the file is stale.
    pub(super) fn stale_path(&self) -> String {
        self.path.display().to_string()
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match self.source {
            Source::EtcdConfig => write!(f, "{path} starts")?,
            Source::Data => write!(f, "{path} holds the data of")?,
            Source::Apiserver => write!(f, "{path} starts the apiserver of")?,
            Source::Certificate => write!(f, "{path} is the certificate of")?,
        }
        let addresses: Vec<_> = self.addresses.iter().map(ToString::to_string).collect();
        match (self.names.is_empty(), addresses.is_empty()) {
            (true, _) => write!(f, " {}", addresses.join(", ")),
            (false, true) => write!(f, " {}", self.names.join(", ")),
            (false, false) => write!(f, " {} at {}", self.names.join(", "), addresses.join(", ")),
        }
    }
}

/// True for an address that only one host has.
pub(super) fn is_distinct(address: IpAddr) -> bool {
    !address.is_loopback() && !address.is_unspecified()
}

/// True if `name` is one of the member's names, with or without its domain.
pub(super) fn same_name(name: &str, member: &MemberSpec) -> bool {
    let first = |name: &str| name.split('.').next().unwrap_or_default().to_lowercase();
    let extra = member.extra_names.iter().map(String::as_str);
    let names = [member.name.as_str(), member.etcd_name()];
    let mut own = names.into_iter().chain(extra);
    own.any(|own| own.eq_ignore_ascii_case(name))
        || first(name) == first(member.name.as_str()) && !first(name).is_empty()
}
