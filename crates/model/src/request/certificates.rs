//! The requests that issue, renew and rotate certificates.

use std::collections::BTreeSet;
use std::fmt;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use super::command::{Line, line};
use crate::NodeName;

/// An empty list of names stands for all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateRequest {
    /// Issues or renews the certificates of etcd.
    Issue {
        names: Vec<NodeName>,
        request: IssueRequest,
    },
    /// Renews the leaves of the whole control plane, or those with fewer days left than `within`.
    RenewAll {
        names: Vec<NodeName>,
        within: Option<i64>,
    },
    RenewCa {
        validity: Option<SignedDuration>,
    },
    /// Replaces only the key of etcd's CA.
    RotateCa(RotateOptions),
    /// Replaces keys of Kubernetes, and perhaps that of etcd's CA with them.
    RotateKeys(KeysRequest),
    /// Puts back what kubeadm or a restore has undone after a rotation.
    RepairRotation,
}

impl CertificateRequest {
    pub const RENEW_ALL: Self = Self::RenewAll {
        names: Vec::new(),
        within: None,
    };

    pub const RENEW: Self = Self::issue(Vec::new(), Existing::Renew);
    pub const RENEW_WITH_NEW_KEYS: Self = Self::Issue {
        names: Vec::new(),
        request: IssueRequest {
            existing: Existing::Renew,
            new_keys: true,
        },
    };
    pub const ISSUE_MISSING: Self = Self::issue(Vec::new(), Existing::Keep);
    pub const RENEW_CA: Self = Self::RenewCa { validity: None };
    pub const ROTATE_CA: Self = Self::RotateCa(RotateOptions::NONE);
    pub const FINISH_ROTATION: Self = Self::RotateKeys(KeysRequest {
        keys: KeyChoice::UnderWay,
        options: RotateOptions::NONE,
    });

    pub const fn issue(names: Vec<NodeName>, existing: Existing) -> Self {
        let request = IssueRequest {
            existing,
            new_keys: false,
        };
        Self::Issue { names, request }
    }

    pub(super) fn line(&self) -> Line {
        match self {
            Self::Issue { names, request } => {
                let start = match request.existing {
                    Existing::Keep | Existing::ReplaceInvalid => line("certs gen")
                        .values(names)
                        .option("--on", ["hosts"])
                        .flag("--force", request.existing == Existing::ReplaceInvalid),
                    Existing::Renew => line("certs renew").values(names),
                    Existing::RenewInvalid => {
                        line("certs renew").values(names).option("--within", ["0d"])
                    }
                };
                start.flag("--new-key", request.new_keys)
            }
            Self::RenewAll { names, within } => line("certs renew --all")
                .values(names)
                .option("--within", within.map(|days| format!("{days}d"))),
            Self::RenewCa { validity } => line("certs renew-ca").option(
                "--validity",
                validity.map(|length| format!("{}h", length.as_hours())),
            ),
            Self::RotateCa(options) => options.added_to(line("certs rotate").value(Key::EtcdCa)),
            Self::RotateKeys(KeysRequest { keys, options }) => options.added_to(match keys {
                KeyChoice::Named(keys) => line("certs rotate").values(keys),
                KeyChoice::All => line("certs rotate --all"),
                KeyChoice::UnderWay => line("certs rotate"),
            }),
            Self::RepairRotation => line("certs rotate --repair"),
        }
    }
}

/// A key that `certs rotate` can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Key {
    Ca,
    FrontProxyCa,
    ServiceAccounts,
    Encryption,
    EtcdCa,
}

impl Key {
    pub const ALL: [Self; 5] = [
        Self::Ca,
        Self::FrontProxyCa,
        Self::ServiceAccounts,
        Self::Encryption,
        Self::EtcdCa,
    ];

    /// Returns its name on the command line. For the CAs of Kubernetes, that is also the name of their
    /// files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ca => "ca",
            Self::FrontProxyCa => "front-proxy-ca",
            Self::ServiceAccounts => "service-accounts",
            Self::Encryption => "encryption",
            Self::EtcdCa => "etcd-ca",
        }
    }

    /// Returns its name in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Ca => "Kubernetes' CA",
            Self::FrontProxyCa => "the front proxy's CA",
            Self::ServiceAccounts => "the service account key",
            Self::Encryption => "the encryption key",
            Self::EtcdCa => "etcd's CA",
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysRequest {
    pub keys: KeyChoice,
    pub options: RotateOptions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChoice {
    Named(BTreeSet<Key>),
    /// All keys that the cluster has.
    All,
    /// The keys of the rotation that has not been finished.
    UnderWay,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RotateOptions {
    /// Rotate the separate CA for peers instead of the one for clients.
    pub for_peers: bool,
    /// Stop while both the old and the new keys are accepted.
    pub keep_old: bool,
    /// Go on although clients are connected that etcdha gives no new certificates.
    pub allow_other_clients: bool,
}

impl RotateOptions {
    const NONE: Self = Self {
        for_peers: false,
        keep_old: false,
        allow_other_clients: false,
    };

    fn added_to(self, line: Line) -> Line {
        line.flag("--peers", self.for_peers)
            .flag("--keep-old", self.keep_old)
            .flag("--allow-other-clients", self.allow_other_clients)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IssueRequest {
    pub existing: Existing,
    /// True to replace keys even if they could be reused.
    pub new_keys: bool,
}

/// What to do with existing certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Keep all, and report the invalid ones.
    Keep,
    /// Replace the invalid ones.
    ReplaceInvalid,
    /// Replace every existing pair; don't create missing ones.
    Renew,
    /// Replace existing pairs that are invalid; don't create missing ones.
    RenewInvalid,
}

impl Existing {
    /// True if only existing certificates are renewed.
    pub fn only_renews(self) -> bool {
        matches!(self, Self::Renew | Self::RenewInvalid)
    }
}
