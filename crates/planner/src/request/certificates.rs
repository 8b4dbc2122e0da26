//! The request that issues or renews the certificates of etcd.

#[derive(Clone, Copy, Debug)]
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
