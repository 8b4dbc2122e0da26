//! The name by which members tell a peer's certificate from an application's.
//!
//! The peer port knows no users or roles, and one CA signs both kinds of certificate. With
//! `--peer-cert-allowed-hostname`, which etcd has had since 3.4, a member talks only to certificates
//! that are valid for that name. A second CA would do the same, but its key would have to be copied,
//! backed up and rotated too. `--peer-cert-allowed-cn` would not: the common name is the user's name.
//!
//! Invariant: only a peer's certificate is issued with this name.

use etcdha_model::ClusterSpec;

pub const PEER_NAME_FLAG: &str = "peer-cert-allowed-hostname";

/// The name that etcdha chooses. Nobody dials it, and no host can have it (RFC 6761 section 6.4).
pub const DEFAULT_PEER_NAME: &str = "peer.etcdha.invalid";

/// Returns the name that the cluster file requires of every peer. Of a list, each may have another one.
pub fn required_peer_name(cluster: &ClusterSpec) -> Option<&str> {
    let mut arguments = cluster.etcd.extra_args.iter();
    let name = &arguments.rfind(|it| it.name == PEER_NAME_FLAG)?.value;
    (!name.is_empty() && !name.contains(',')).then_some(name)
}

/// Returns the name that no application may get. Before a cluster has one, that is the default.
pub fn reserved_peer_name(cluster: Option<&ClusterSpec>) -> &str {
    cluster
        .and_then(required_peer_name)
        .unwrap_or(DEFAULT_PEER_NAME)
}
