//! Fuzzes reading the server from a kubeconfig. An accepted endpoint must round-trip.

use etcdha_manifest::kubeadm::server_of;

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(endpoint) = server_of(bytes) {
        assert_eq!(endpoint.to_string().parse(), Ok(endpoint));
    }
}
