//! Clusters that other installers have set up, on hosts with systemd.

mod address_gone;
mod diagnosis;
mod enable_tls;
pub(crate) mod fixture;
mod follower_files;
mod how_to;
mod kubeadm_external;
pub(crate) mod layouts;
mod life;
mod loopback;
mod lost_files;
mod rebuild;
