//! What a node's kubelet runs with, and which Node it is.

use std::collections::BTreeMap;
use std::fmt;

use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::FlagValues;

/// The kubelet of a node that has joined.
#[derive(Clone, Default)]
pub struct KubeletFacts {
    /// The Node that its client certificate names.
    pub node_name: Option<String>,
    /// The flags of its process, or of its unit if it does not run.
    pub flags: FlagValues,
    /// The variables of its process that configure an HTTP proxy.
    pub proxy_variables: BTreeMap<String, String>,
    /// Its configuration file, if that can be read.
    pub config: Option<KubeletConfiguration>,
}

/// A proxy's URL may hold a password.
impl fmt::Debug for KubeletFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KubeletFacts")
            .field(&self.node_name)
            .finish()
    }
}

impl KubeletFacts {
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.flags.get(name)?.last().map(String::as_str)
    }

    /// The socket of its container runtime; `None` if it uses the default.
    pub fn cri_socket(&self) -> Option<&str> {
        let configured = || self.config.as_ref()?.text("containerRuntimeEndpoint");
        self.flag("container-runtime-endpoint").or_else(configured)
    }
}
