//! `etcdha certs csr`, `etcdha certs sign` and `etcdha certs revoke`.

use serde::Serialize;

/// The result of creating signing requests.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CertificateRequestList {
    /// Every requested CSR.
    pub requests: Vec<MadeRequest>,
}

/// A signing request of a node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MadeRequest {
    /// The node.
    pub node: String,
    /// `server`, `peer`, `healthcheck-client` or `apiserver-etcd-client`.
    pub kind: &'static str,
    /// The request's file.
    pub path: String,
    /// Its private key's file.
    pub key_path: String,
    /// `made`, `waiting` (it already existed), or `certified` (there is a certificate already).
    pub result: &'static str,
    /// Whether this run created the key.
    pub new_key: bool,
    /// The subject it asks for.
    pub subject: String,
    /// The names and addresses it asks for.
    pub names: Vec<String>,
    /// What is wrong with the existing certificate.
    pub wrong: Vec<String>,
}

/// The result of signing requests.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CertificateSigning {
    /// The CA that signs, by its subject.
    pub ca: String,
    /// Every request that was given.
    pub certificates: Vec<SignedRequest>,
    /// Deviations from what was requested.
    pub notes: Vec<String>,
}

/// A signing request and its certificate.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SignedRequest {
    /// The request's file.
    pub request: String,
    /// The certificate's file.
    pub path: String,
    /// `signed`, `replaced` or `kept`.
    pub result: &'static str,
    /// Its serial number, hex.
    pub serial: Option<String>,
    /// Its subject.
    pub subject: Option<String>,
    /// Its expiry, RFC 3339.
    pub not_after: Option<String>,
    /// The names and addresses it is valid for.
    pub names: Vec<String>,
    /// What is wrong with a certificate that was kept.
    pub wrong: Vec<String>,
}

/// A revocation list after a change.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CertificateRevocation {
    /// The list's file, DER.
    pub path: String,
    /// Its number, decimal; absent if there is no list.
    pub number: Option<String>,
    /// When the next one is due, RFC 3339.
    pub next_update: Option<String>,
    /// How many certificates it revokes in all.
    pub entries: usize,
    /// Every certificate that was named.
    pub certificates: Vec<RevokedCertificate>,
    /// Notes about the list.
    pub notes: Vec<String>,
}

/// A certificate that was to be revoked.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RevokedCertificate {
    /// Its serial number, hex.
    pub serial: String,
    /// Its file; absent for a bare serial number.
    pub path: Option<String>,
    /// Its subject; absent for a bare serial number.
    pub subject: Option<String>,
    /// `revoked`, or `listed` if it was already revoked.
    pub result: &'static str,
}
