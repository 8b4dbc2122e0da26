//! Issues certificates in parallel. Their keys are generated only when the step runs.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_model::KeyAlgorithm;
use etcdha_pki::{CertificateAuthority, LeafRequest, Profile};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{FileExpectation, Reversibility, Transient};

/// Certificates to be issued.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MakeLeaves {
    /// The certificates, in order.
    pub leaves: Vec<LeafIssue>,
}

/// A certificate and key to issue, and their paths.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeafIssue {
    /// The node the files are written on.
    pub on: String,
    /// The node it is for.
    pub node: String,
    /// What it is for: `server`, `peer`, …
    pub kind: String,
    /// Where the certificate goes, mode 0644.
    pub cert_path: PathBuf,
    /// Where the private key goes, mode 0600.
    pub key_path: PathBuf,
    /// True if an existing pair is replaced.
    pub replace: bool,
    /// True if the existing key stays, so that one rename replaces the pair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_key: bool,
    /// The certificate that is replaced, if the planner read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<FileExpectation>,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it is valid for.
    pub names: Vec<String>,
    /// The signing profile.
    pub profile: String,
    pub key_algorithm: KeyAlgorithm,
    /// Runtime-only parameters for issuing.
    #[serde(skip)]
    pub order: Transient<LeafParams>,
}

/// A leaf's profile and request.
#[derive(Debug)]
pub struct LeafParams {
    /// The signing profile.
    pub profile: Profile,
    /// Subject and names.
    pub request: LeafRequest,
    /// The signing CA, if it is not etcd's.
    pub authority: Option<Arc<CertificateAuthority>>,
}

impl LeafIssue {
    /// Returns the same leaf, to be signed by another CA than etcd's usual one.
    #[must_use]
    pub fn signed_by(mut self, authority: Arc<CertificateAuthority>) -> Self {
        if let Some(params) = self.order.get() {
            self.order = Transient::new(LeafParams {
                profile: params.profile.clone(),
                request: params.request.clone(),
                authority: Some(authority),
            });
        }
        self
    }
}

impl fmt::Display for MakeLeaves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.leaves.as_slice() {
            [one] => write!(f, "write the {} certificate", one.kind),
            many => write!(f, "write {} certificates", many.len()),
        }
    }
}

impl Description for MakeLeaves {
    fn reversibility(&self) -> Reversibility {
        // Replaced files are backed up, and restored on rollback.
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        self.leaves.iter().map(|leaf| leaf.on.as_str()).collect()
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self.leaves.iter();
        pairs
            .flat_map(|leaf| [&*leaf.cert_path, &*leaf.key_path])
            .collect()
    }
}
