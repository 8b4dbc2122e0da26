//! The requests that issue, renew and rotate certificates.

use jiff::SignedDuration;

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
    RotateCa(RotateOptions),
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
    pub const ROTATE_CA: Self = Self::RotateCa(RotateOptions {
        for_peers: false,
        keep_old: false,
        allow_other_clients: false,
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
            Self::RotateCa(options) => line("certs rotate-ca")
                .flag("--peers", options.for_peers)
                .flag("--keep-old", options.keep_old)
                .flag("--allow-other-clients", options.allow_other_clients),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RotateOptions {
    /// Rotate the separate CA for peers instead of the one for clients.
    pub for_peers: bool,
    /// Stop while both CAs are trusted.
    pub keep_old: bool,
    /// Go on although clients are connected that etcdha gives no new certificates.
    pub allow_other_clients: bool,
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
