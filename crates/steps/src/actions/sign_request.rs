//! Signs a certificate signing request with the CA.

use std::fmt;
use std::path::PathBuf;

use etcdha_pki::{Profile, SignOverrides, SigningRequest};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{FileExpectation, Reversibility, Transient};

/// A signing request to be signed, and where its certificate goes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestSign {
    /// The request, as the operator named it.
    pub request_path: PathBuf,
    /// Where the certificate goes, mode 0644.
    pub cert_path: PathBuf,
    /// True if an existing certificate is replaced.
    pub replace: bool,
    /// The one that is replaced, as it was when the plan was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<FileExpectation>,
    /// The signing profile.
    pub profile: String,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it will be valid for.
    pub names: Vec<String>,
    /// Runtime-only parameters for signing.
    #[serde(skip)]
    pub order: Transient<SignParams>,
}

/// A request and the rules for signing it.
#[derive(Debug)]
pub struct SignParams {
    /// The signing profile.
    pub profile: Profile,
    pub request: SigningRequest,
    /// Values that override those in the request.
    pub overrides: SignOverrides,
}

impl fmt::Display for RequestSign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.request_path.display();
        write!(f, "sign {path} as {}: {}", self.profile, self.subject)?;
        match self.names.as_slice() {
            [] => Ok(()),
            names => write!(f, " ({})", names.join(" ")),
        }
    }
}

impl Description for RequestSign {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
