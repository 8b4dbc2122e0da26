//! The requests that issue, renew and rotate certificates.

use etcdha_model::NodeName;
use jiff::SignedDuration;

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
    pub(crate) const RENEW_ALL: Self = Self::RenewAll {
        names: Vec::new(),
        within: None,
    };

    pub(crate) fn issue(names: Vec<NodeName>, existing: Existing) -> Self {
        let request = IssueRequest {
            existing,
            new_keys: false,
        };
        Self::Issue { names, request }
    }

    /// Returns the command line. None of its words has a space.
    pub(super) fn command_line(&self) -> String {
        let listed =
            |names: &[NodeName]| String::from_iter(names.iter().map(|name| format!(" {name}")));
        let flag = |is_set: bool, name: &'static str| if is_set { name } else { "" };
        match self {
            Self::Issue { names, request } => {
                let (verb, flags) = match request.existing {
                    Existing::Keep => ("gen", " --on hosts"),
                    Existing::ReplaceInvalid => ("gen", " --on hosts --force"),
                    Existing::Renew => ("renew", ""),
                    Existing::RenewInvalid => ("renew", " --within 0d"),
                };
                let new_key = flag(request.new_keys, " --new-key");
                format!("certs {verb}{}{flags}{new_key}", listed(names))
            }
            Self::RenewAll { names, within } => {
                let within = within.map(|days| format!(" --within {days}d"));
                format!(
                    "certs renew --all{}{}",
                    listed(names),
                    within.unwrap_or_default()
                )
            }
            Self::RenewCa { validity } => {
                let validity = validity.map(|length| format!(" --validity {}h", length.as_hours()));
                format!("certs renew-ca{}", validity.unwrap_or_default())
            }
            Self::RotateCa(options) => format!(
                "certs rotate-ca{}{}{}",
                flag(options.for_peers, " --peers"),
                flag(options.keep_old, " --keep-old"),
                flag(options.allow_other_clients, " --allow-other-clients"),
            ),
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
