//! The CA and the nodes' pairs, as `certs gen` and `certs renew` find them. These facts are never saved.

use std::path::PathBuf;

use etcdha_model::host::Account;
use etcdha_model::{CaFiles, NodeName};
use etcdha_pki::{CertificateKind, KeyKind, Name, PairPaths, TemplateFinding, TemplateSet};
use etcdha_steps::{FileExpectation, WriteFile};
use jiff::{SignedDuration, Timestamp};

use crate::{PairState, PeerCa};

/// What was found.
#[derive(Clone, Debug)]
pub struct Issuance {
    pub observed_at: Timestamp,
    pub ca_files: CaFiles,
    /// The state of the CA.
    pub ca: CaState,
    /// The node whose copy of the CA signs, if the configured one is unavailable.
    pub ca_fallback_node: Option<NodeName>,
    /// Whether the CA's certificate was found, even if the CA can't sign.
    pub has_ca_certificate: bool,
    /// What certificates are made from.
    pub templates: TemplateSet,
    /// Warnings about the templates.
    pub warnings: Vec<TemplateFinding>,
    pub peer_ca: Option<PeerCa>,
    /// The nodes asked for.
    pub nodes: Vec<NodeCerts>,
}

/// The state of the CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaState {
    /// There is none: it will be made.
    Absent,
    /// It can sign.
    Ready,
    /// It exists but can't sign; holds the reason.
    Unusable(String),
}

/// A node's certificate directory and what is in it.
#[derive(Clone, Debug)]
pub struct NodeCerts {
    pub name: NodeName,
    /// The node in the plan's context that holds its files.
    pub on: String,
    /// Its certificate directory there.
    pub directory: PathBuf,
    /// The path of the CA certificate on that node.
    pub ca_path: PathBuf,
    /// Whether the CA certificate is present; `Err` describes what is there instead.
    pub has_ca: Result<bool, String>,
    /// The step that gives it the CA for peers, if there is one and it lacks that.
    pub peer_ca_file: Option<WriteFile>,
    /// It is `None` unless the files are those of a service that runs as another user than root.
    pub service_access: Option<ServiceAccess>,
    /// Its pairs.
    pub leaves: Vec<LeafState>,
}

/// How the user of a member's service can read the member's TLS files.
#[derive(Clone, Debug)]
pub struct ServiceAccess {
    pub account: Account,
    /// The files that exist, and that this user can't read.
    pub unreadable: Vec<PathBuf>,
    /// The files that this user could not read once root has written them.
    pub unreadable_if_written: Vec<PathBuf>,
}

/// A pair and what was found.
#[derive(Clone, Debug)]
pub struct LeafState {
    /// What it is for.
    pub kind: CertificateKind,
    /// Where it is or will be.
    pub paths: PairPaths,
    /// What was found.
    pub state: PairState,
    /// SHA-256 of the certificate file, if it exists and pairs are being replaced.
    pub certificate: Option<FileExpectation>,
    /// The state of its key, if pairs are being replaced.
    pub key: KeyState,
    /// When the existing certificate expires.
    pub not_after: Option<Timestamp>,
    /// The names in the existing certificate.
    pub names: Vec<String>,
    /// What a new certificate keeps of it.
    pub retained: Retained,
    /// The intermediate CA in its chain, if the signing CA would leave that out.
    pub bypassed_issuer: Option<String>,
}

/// The state of the key of a pair that gets a new certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// There is none.
    Missing,
    /// It can be reused.
    Usable {
        /// Its kind and size.
        kind: KeyKind,
        /// True if its group can read it, which a service user may need.
        group_reads: bool,
    },
    /// It can't be reused; holds the reason.
    Unusable(String),
}

/// What a new certificate keeps of the one that it replaces.
#[derive(Clone, Debug, Default)]
pub struct Retained {
    /// Names and addresses.
    pub names: Vec<String>,
    /// True if `names` are all of the old names, and not only those in use.
    pub has_all_names: bool,
    pub subject: Option<Name>,
    /// How long it lasts, unless the cluster file says otherwise.
    pub lifetime: Option<SignedDuration>,
}
