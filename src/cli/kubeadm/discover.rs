//! `etcdha kubeadm discover`.

use clap::Args;

use crate::cli::discover::{self, ReadArgs};
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Read a kubeadm cluster's hosts into a cluster file
///
/// Reads /etc/kubernetes of this host, or of others by ssh or below their root directories: the
/// manifests of etcd, kube-apiserver and kube-controller-manager, the certificates, and the server
/// in admin.conf. By ssh, it also asks Kubernetes for the workers. Refuses hosts that contradict
/// each other. Flags override what was read. An existing file is not replaced.
///
/// Examples:
///   $ etcdha kubeadm discover
///   $ etcdha kubeadm discover root@10.0.0.11 root@10.0.0.12
///   $ etcdha kubeadm discover --root /mnt/m1 --root /mnt/m2 --root /mnt/m3 --dry-run
///
/// Exit codes: 0 written, 2 too little is known, 3 hosts contradict each other, or the file exists
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DiscoverArgs {
    #[command(flatten)]
    read: ReadArgs,
}

pub(super) fn run(args: &DiscoverArgs, session: &Session, output: &Output) -> Outcome {
    discover::read(&args.read, false, session, output)
}
