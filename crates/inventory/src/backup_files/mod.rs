//! The files that a backup has beside its snapshot, and where a master keeps them.
//!
//! Invariant: the contents are secret. They are never saved, and `Debug` does not show them.

mod opened;
mod pairs;
mod signatures;
mod signers;

use etcdha_manifest::kubeadm::component::Component;
pub use opened::{CA_ROTATION_FILE, OpenedFile, OpenedFiles};
pub use pairs::{check_pairs, is_usable_pair, public_half, service_account_warning, unusable_keys};
pub use signatures::{KnownKeys, Signing, key_id, sign};
pub use signers::{
    FRONT_PROXY_SIGNER, KUBERNETES_SIGNER, SIGNERS, TOKEN_SIGNER, is_signers_file, saved_signers,
    signer_in, signers_in,
};

/// Where kubeadm writes the manifest of a stacked etcd.
pub const ETCD_MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

/// The kubelet's configuration, as kubeadm writes it.
pub const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// The settings of the kubelet that kubeadm keeps for each node, from 1.34 on.
pub const KUBELET_INSTANCE_CONFIG: &str = "/var/lib/kubelet/instance-config.yaml";

/// The flags that kubeadm gives the kubelet.
pub const KUBELET_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";

/// The files in which packages let operators add flags.
pub const KUBELET_EXTRA_FLAGS: [&str; 2] = ["/etc/default/kubelet", "/etc/sysconfig/kubelet"];

/// Returns true for the name of a manifest that is neither kubeadm's nor etcdha's.
pub fn is_foreign_manifest(name: &str) -> bool {
    let stem = name.trim_end_matches(".yaml");
    let is_component = Component::ALL.iter().any(|known| known.name() == stem);
    !is_component && stem != "etcd" && !stem.starts_with("etcdha")
}
