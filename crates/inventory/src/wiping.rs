//! What a cluster has put on a host that leaves it, or is going to be reset.

use std::path::PathBuf;

use etcdha_steps::Action;
use etcdha_steps::KeepDirectory;

use crate::InstalledMember;

#[derive(Clone, Debug, Default)]
pub struct HostToWipe {
    /// The steps that remove its backup jobs.
    pub job_removals: Vec<Action>,
    /// It is `None` if the host has no member, or that leaves the cluster by `member remove`.
    pub member: Option<MemberToWipe>,
    /// It is `None` for a host of etcd alone.
    pub node: Option<NodeToWipe>,
    /// The steps that copy the directories with keys which no host that stays has.
    pub last_copies: Vec<KeepDirectory>,
    /// The files with keys and credentials that no other step deletes, in the order for deleting them.
    pub secrets: Vec<PathBuf>,
    /// The private keys that stay, because no other host has them and etcdha can't issue them again.
    pub kept_keys: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct MemberToWipe {
    pub installed: InstalledMember,
    /// The steps that remove the files of its service.
    pub service_removals: Vec<Action>,
    /// The directory `etcd` among the host's certificates, if it exists.
    pub certificates_dir: Option<PathBuf>,
}

#[derive(Clone, Debug, Default)]
pub struct NodeToWipe {
    /// The steps that remove the proxies for clients outside the cluster.
    pub proxy_removals: Vec<Action>,
    pub has_front_end: bool,
    /// The steps that remove etcdha's drop-ins for the kubelet.
    pub drop_in_removals: Vec<Action>,
    /// True if it has a kubeconfig, a manifest or a certificate that `kubeadm reset` deletes.
    pub has_kubernetes: bool,
    /// kubeadm's directory for certificates.
    pub certificates_dir: PathBuf,
    /// The socket that its kubelet uses.
    pub cri_socket: Option<String>,
}
