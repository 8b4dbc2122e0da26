//! What the caller knows about a manifest's host.
//!
//! Paths are absolute paths on that host, wherever it is mounted locally. Anything absent from a
//! map is unknown, and the rules that need it are skipped.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_model::{ClusterId, Host, MemberId};
use jiff::Timestamp;

/// Facts about the host of one manifest.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Files and directories.
    pub paths: BTreeMap<String, PathFact>,
    /// Certificate files; an error says why a file contains no certificate.
    pub certificates: BTreeMap<String, Result<CertificateFact, String>>,
    /// Whether the first file's certificate was signed by one in the second file.
    pub signatures: BTreeMap<(String, String), bool>,
    /// Whether the first file's certificate belongs to the second file's key.
    pub key_pairs: BTreeMap<(String, String), bool>,
    /// Files of private keys; an error says why a program can't use one.
    pub keys: BTreeMap<String, Result<(), String>>,
    /// Data directories.
    pub data_dirs: BTreeMap<String, DataDirFact>,
    /// The manifest's own permission bits.
    pub mode: Option<u32>,
    /// Other files of the same manifest directory that hold a pod, by file name and pod name.
    pub siblings: Vec<Sibling>,
    /// The time at which to check validity.
    pub now: Option<Timestamp>,
    /// The cluster this member belongs to, if the caller knows it from the running members.
    pub cluster: Option<ClusterId>,
}

/// What exists at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathFact {
    /// Nothing.
    Missing,
    /// A regular file with these permission bits.
    File {
        /// Permission bits.
        mode: u32,
    },
    Directory,
    /// A socket, a device or the like.
    Other,
}

/// The relevant properties of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFact {
    /// DNS names of the subject alternative names.
    pub dns_names: Vec<String>,
    /// IP addresses of the subject alternative names.
    pub ip_addresses: Vec<IpAddr>,
    /// True when TLS servers may use it: the extended key usage says so or is absent.
    pub server_auth: bool,
    /// True when TLS clients may use it: the extended key usage says so or is absent.
    pub client_auth: bool,
    /// True when every certificate of the file is a CA.
    pub is_ca: bool,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
    /// A fingerprint of the file's certificates; equal files have equal fingerprints.
    pub fingerprint: String,
    /// A PEM block that is not a certificate. In a CA file, etcd parses every block as one.
    pub other_block: Option<String>,
    /// A block that should be a certificate and can't be read.
    pub damaged_block: Option<String>,
}

/// What a data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDirFact {
    /// The directory is absent or empty, so etcd starts from scratch.
    Fresh,
    /// A member's data: etcd continues as that member and ignores the initial cluster.
    Member(Option<MemberIdentity>),
}

/// The member that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub cluster: ClusterId,
    pub member: MemberId,
}

/// Another manifest in the same directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// Its file name.
    pub file: String,
    /// Its pod's name.
    pub pod: String,
}

impl CertificateFact {
    /// True if the subject alternative names cover `host`, including by wildcard.
    pub(super) fn covers(&self, host: &Host) -> bool {
        match host {
            Host::Ip(ip) => self.ip_addresses.contains(ip),
            Host::Dns(name) => self.dns_names.iter().any(|known| matches_name(known, name)),
        }
    }

    pub(super) fn names(&self) -> String {
        let addresses = self.ip_addresses.iter().map(ToString::to_string);
        let names: Vec<String> = self.dns_names.iter().cloned().chain(addresses).collect();
        names.join(" ")
    }

    /// True if it has no subject alternative names, or only empty ones.
    pub(super) fn is_nameless(&self) -> bool {
        self.ip_addresses.is_empty() && self.dns_names.iter().all(String::is_empty)
    }
}

fn matches_name(pattern: &str, name: &str) -> bool {
    if let Some(suffix) = pattern.strip_prefix("*.") {
        return name
            .split_once('.')
            .is_some_and(|(label, rest)| !label.is_empty() && rest.eq_ignore_ascii_case(suffix));
    }
    pattern.eq_ignore_ascii_case(name)
}
