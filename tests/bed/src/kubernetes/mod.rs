//! The real Kubernetes on test hosts.
//!
//! `scripts/kubernetes` gets the programs and builds their images; [`Kubernetes`] finds them.
//! Clusters run on hosts that boot systemd, and are created as users create them:
//!
//! ```no_run
//! # use etcdha_testbed::{Bed, BedConfig, Program};
//! # use etcdha_testbed::kubernetes::{Kubectl, kubeadm_init};
//! # fn main() -> anyhow::Result<()> {
//! let bed = Bed::new(BedConfig::new(Program::Itself).systemd_hosts(&["m1", "m2", "w1"]))?;
//! let m1 = bed.host("m1");
//! let join = kubeadm_init(m1, &format!("controlPlaneEndpoint: {}:6443", m1.address()))?;
//! join.master(bed.host("m2"))?;
//! join.worker(bed.host("w1"))?;
//! Kubectl::admin(m1)?.run(&["create", "configmap", "a", "--from-literal=b=c"])?;
//! # Ok(())
//! # }
//! ```
//!
//! [`StockCluster`] does that only once, and starts later beds from the saved disks.
//!
//! On a host without systemd, [`Host::start_kubernetes`](crate::Host::start_kubernetes) runs
//! containerd and a kubelet that [`Host::status`](crate::Host::status) can query, to compare it
//! with the stand-in. [`Kubeadm`] runs single phases of kubeadm there, for the files that they
//! write.
//!
//! Invariant: nothing is pulled from a registry, and no setting of the machine's kernel is changed.

mod api;
mod clients;
mod cluster;
mod containerd;
mod failed_writes;
mod image_cache;
mod kubeadm;
mod kubectl;
mod kubelet;
mod pods;
mod previous_release;
mod programs;
mod sample_objects;
mod saved_cluster;

pub use api::Api;
pub use clients::{ApiClients, ApiVerification};
pub use cluster::{
    JoinCommand, KUBEADM_CONFIG, SHARED_MACHINE, kubeadm_init, write_kubeadm_config,
};
pub(crate) use containerd::{configuration as containerd_configuration, import};
pub use failed_writes::{FailedWrite, outside_leader_moves};
pub(crate) use image_cache::seed_images;
pub use kubeadm::Kubeadm;
pub use kubectl::Kubectl;
pub(crate) use kubelet::{
    arguments as kubelet_arguments, configuration as kubelet_configuration, get,
};
pub(crate) use pods::{running, status};
pub use previous_release::Installer;
pub use programs::{Kubernetes, Version};
pub use sample_objects::{create_sample_objects, verify_sample_objects};
pub use saved_cluster::StockCluster;

use crate::debs::EtcdRelease;

/// The release of etcd on masters. It knows every flag that kubeadm gives it.
pub const ETCD: EtcdRelease = EtcdRelease::V3_5;

/// The images that a host's containerd gets, and thus which pods can run there.
#[derive(Debug, Clone)]
pub struct KubernetesConfig {
    pub(crate) images: Vec<String>,
}

impl KubernetesConfig {
    /// Describes a host that can run etcd.
    pub fn new(etcd: EtcdRelease) -> KubernetesConfig {
        KubernetesConfig {
            images: vec!["pause".to_owned(), etcd.directory().to_owned()],
        }
    }
}
