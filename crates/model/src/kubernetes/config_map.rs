//! Where the API keeps ConfigMaps.

use crate::request::Key;

/// The path of a ConfigMap in the API.
pub fn config_map_path(namespace: &str, name: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps/{name}")
}

/// An entry of a ConfigMap from which other programs take a CA of Kubernetes.
#[derive(Clone, Copy, Debug)]
pub struct PublishedCa {
    pub namespace: &'static str,
    pub name: &'static str,
    pub key: &'static str,
    pub ca: Key,
}

/// The entries that keep a CA after the masters have replaced it.
pub const PUBLISHED_CAS: [PublishedCa; 3] = [
    PublishedCa {
        namespace: "kube-public",
        name: "cluster-info",
        key: "kubeconfig",
        ca: Key::Ca,
    },
    PublishedCa {
        namespace: "kube-system",
        name: "extension-apiserver-authentication",
        key: "client-ca-file",
        ca: Key::Ca,
    },
    PublishedCa {
        namespace: "kube-system",
        name: "extension-apiserver-authentication",
        key: "requestheader-client-ca-file",
        ca: Key::FrontProxyCa,
    },
];

impl PublishedCa {
    /// Returns true if the entry is a kubeconfig, and false if it is a bundle in PEM.
    pub fn is_kubeconfig(&self) -> bool {
        self.key == "kubeconfig"
    }
}
