//! The `pki` section: where certificates are generated and installed, and their settings.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::KeyAlgorithm;

/// Where certificates are generated, and their settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct PkiSpec {
    /// The operator's directory: the CA, and `nodes/NAME` for what goes to each node. Relative to
    /// the cluster file.
    pub dir: PathBuf,
    /// Where the files live on each host.
    pub host_dir: PathBuf,
    /// File names.
    pub layout: PkiLayout,
    /// Files whose names differ from the layout's. In a pair, `{node}` stands for the node's name.
    #[serde(skip_serializing_if = "PkiFiles::is_empty")]
    pub files: PkiFiles,
    /// An existing CA elsewhere, to adopt.
    pub ca: Option<CaFiles>,
    /// Directory with cfssl templates that replace the embedded ones. Relative to the cluster file.
    pub templates: Option<PathBuf>,
    /// The profile of the templates that signs every certificate, instead of one for each kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// Algorithm of generated keys, unless a template says otherwise.
    pub key_algorithm: Option<KeyAlgorithm>,
    /// Lifetime of leaves such as `8760h`, `5y`, unless a template says otherwise.
    pub leaf_validity: Option<String>,
    /// Lifetime of a new CA.
    pub ca_validity: Option<String>,
    /// DNS names and addresses added to every server and peer certificate.
    pub extra_names: Vec<String>,
    /// Adds the front end's virtual address to the server certificates.
    pub include_vip: bool,
}

/// Where a CA's certificate and key are. Relative to the cluster file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CaFiles {
    /// The certificate, PEM.
    pub cert: PathBuf,
    /// The private key, PEM.
    pub key: PathBuf,
}

/// Files on each host, relative to hostDir or absolute. In a pair, {node} stands for the node's name.
/// The server's pair may be named again for other uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[schemars(deny_unknown_fields, default)]
pub struct PkiFiles {
    /// The CA's certificate.
    pub ca: Option<PathBuf>,
    /// What a member presents to its clients.
    pub server: Option<PairFiles>,
    /// What members present to each other.
    pub peer: Option<PairFiles>,
    /// What tools on a member's host present to etcd.
    pub client: Option<PairFiles>,
    /// What kube-apiserver presents to etcd.
    pub apiserver: Option<PairFiles>,
}

impl PkiFiles {
    /// Stands for the node's name in the paths of a pair.
    pub const NODE: &str = "{node}";

    /// True if all files have the layout's names.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The pairs that are named, by their keys in the cluster file.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&'static str, &PairFiles)> {
        let all = [
            ("server", &self.server),
            ("peer", &self.peer),
            ("client", &self.client),
            ("apiserver", &self.apiserver),
        ];
        all.into_iter()
            .filter_map(|(key, pair)| Some((key, pair.as_ref()?)))
    }
}

/// A certificate and its key on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct PairFiles {
    /// The certificate, PEM.
    pub cert: PathBuf,
    /// The private key, PEM.
    pub key: PathBuf,
}

/// How certificate files are named.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum PkiLayout {
    /// `etcd/ca.crt`, `etcd/server.crt`, `etcd/server.key`, …
    #[default]
    Kubeadm,
    /// `ca.pem`, `server.pem`, `server-key.pem`, …
    Cfssl,
}

impl PkiLayout {
    /// Both, in the order in which they are offered.
    pub const ALL: [Self; 2] = [Self::Kubeadm, Self::Cfssl];

    /// The name in files and flags.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kubeadm => "kubeadm",
            Self::Cfssl => "cfssl",
        }
    }
}

impl PkiSpec {
    /// Returns kubeadm's directory of certificates. With another layout, the declared one is etcd's alone.
    pub fn kubernetes_dir(&self) -> PathBuf {
        match self.layout {
            PkiLayout::Kubeadm => self.host_dir.clone(),
            PkiLayout::Cfssl => Self::default().host_dir,
        }
    }

    /// kubeadm's default directory for certificates.
    pub const KUBEADM_DIR: &str = "/etc/kubernetes/pki";
}

impl Default for PkiSpec {
    fn default() -> Self {
        Self {
            dir: PathBuf::from("pki"),
            host_dir: PathBuf::from(Self::KUBEADM_DIR),
            layout: PkiLayout::default(),
            files: PkiFiles::default(),
            ca: None,
            templates: None,
            profile: None,
            key_algorithm: None,
            leaf_validity: None,
            ca_validity: None,
            extra_names: Vec::new(),
            include_vip: false,
        }
    }
}
