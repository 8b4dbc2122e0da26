//! The real Kubernetes on the test hosts, and comparisons of the stand-in with the real kubelet.

mod doctor;
mod facts;
mod files;
mod installed;
mod kubeadm_live;
mod leftovers;
mod life;
mod master;
pub(crate) mod masters;
pub(crate) mod packages;
mod pair;
mod process;
mod repoint_foreign;
mod repoint_killed;
mod repoint_migrate;
mod repoint_without;
mod static_pods;
mod topology;
mod unfit_hosts;
