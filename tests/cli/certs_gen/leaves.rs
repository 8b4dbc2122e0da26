//! The files that a node's folder must hold, and the checks on each certificate.

use crate::harness::Sandbox;
use crate::openssl::{openssl, openssl_ok};

/// The two ways of naming files.
pub(super) const LAYOUTS: [&str; 2] = ["kubeadm", "cfssl"];

/// A leaf of a node, as a path below the node's folder.
pub(super) struct Leaf {
    pub(super) cert: String,
    pub(super) key: String,
    /// True if the certificate is presented by a server.
    pub(super) is_server: bool,
    /// The common name, if it is not the node's name.
    pub(super) common_name: Option<&'static str>,
}

/// The leaves of a node; `number` is its position in the cluster, from 1.
pub(super) fn leaves(layout: &str, number: usize) -> [Leaf; 4] {
    let peer = format!("peer{number}");
    let [server, peer, client, apiserver] = match layout {
        "kubeadm" => [
            "etcd/server",
            "etcd/peer",
            "etcd/healthcheck-client",
            "apiserver-etcd-client",
        ],
        _ => ["server", &peer, "client", "apiserver-etcd-client"],
    };
    let leaf = |stem: &str, is_server, common_name| {
        let (cert, key) = match layout {
            "kubeadm" => (format!("{stem}.crt"), format!("{stem}.key")),
            _ => (format!("{stem}.pem"), format!("{stem}-key.pem")),
        };
        Leaf {
            cert,
            key,
            is_server,
            common_name,
        }
    };
    [
        leaf(server, true, None),
        leaf(peer, true, None),
        leaf(client, false, Some("kube-etcd-healthcheck-client")),
        leaf(apiserver, false, Some("kube-apiserver-etcd-client")),
    ]
}

/// The CA's certificate and key, below the directory it is made in.
pub(super) fn ca(layout: &str) -> (&'static str, &'static str) {
    match layout {
        "kubeadm" => ("etcd/ca.crt", "etcd/ca.key"),
        _ => ("ca.pem", "ca-key.pem"),
    }
}

/// Asserts that openssl accepts a leaf for its intended purposes and for no others.
pub(super) fn verify(sandbox: &Sandbox, ca: &str, cert: &str, is_server: bool) {
    let args = format!("verify -x509_strict -CAfile {ca} -purpose");
    openssl_ok(sandbox, &format!("{args} sslclient {cert}"));
    let serves = openssl(sandbox, &format!("{args} sslserver {cert}"));
    assert_eq!(serves.success, is_server, "{cert}: {}", serves.text);
}

/// Asserts that openssl derives the same public key from the certificate and the key.
pub(super) fn assert_pair(sandbox: &Sandbox, cert: &str, key: &str) {
    let of_cert = openssl_ok(sandbox, &format!("x509 -noout -pubkey -in {cert}"));
    let of_key = openssl_ok(sandbox, &format!("pkey -pubout -in {key}"));
    assert_eq!(of_cert, of_key, "{cert} and {key} are no pair");
}

/// The value that `openssl x509` prints for an option such as `-issuer`, without its label.
pub(super) fn field(sandbox: &Sandbox, cert: &str, option: &str) -> String {
    let text = openssl_ok(sandbox, &format!("x509 -noout {option} -in {cert}"));
    let (_, value) = text.trim().split_once('=').unwrap();
    value.trim().to_owned()
}
