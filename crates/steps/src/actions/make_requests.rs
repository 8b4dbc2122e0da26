//! Creates certificate signing requests. Keys are generated on their node and never leave it.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_model::KeyAlgorithm;
use etcdha_pki::LeafRequest;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::{Reversibility, Transient};

/// The signing requests to create, with any missing keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MakeRequests {
    /// The requests, in order.
    pub requests: Vec<RequestIssue>,
}

/// A signing request to create, with its key if that is missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestIssue {
    /// The node the files are written on.
    pub on: String,
    /// The node it is for.
    pub node: String,
    /// What it is for: `server`, `peer`, …
    pub kind: String,
    /// Where the request goes, mode 0644.
    pub request_path: PathBuf,
    /// Where the private key is or goes, mode 0600.
    pub key_path: PathBuf,
    /// Where the certificate will be.
    pub cert_path: PathBuf,
    /// True if the key exists and is reused.
    pub key_is_there: bool,
    /// True if an existing request is replaced.
    pub replace: bool,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it asks for.
    pub names: Vec<String>,
    /// A new key's algorithm.
    pub key_algorithm: KeyAlgorithm,
    /// Runtime-only parameters for creating it.
    #[serde(skip)]
    pub order: Transient<LeafRequest>,
}

impl fmt::Display for MakeRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.requests.iter().filter(|request| !request.key_is_there);
        let keys = counted(keys.count(), "new key");
        let requests = counted(self.requests.len(), "signing request");
        write!(f, "make {requests} with {keys}")
    }
}

impl Description for MakeRequests {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        self.requests
            .iter()
            .map(|request| request.on.as_str())
            .collect()
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self.requests.iter();
        pairs
            .flat_map(|it| [&*it.request_path, &*it.key_path])
            .collect()
    }
}
