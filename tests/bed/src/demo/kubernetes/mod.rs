//! The Kubernetes demo: a single kubeadm master becomes three, and the API survives the loss of
//! each. One file per scene.

mod cluster_file;
mod grow;
mod history;
mod power_loss;
mod scenes;
mod single_master;
mod verify;
mod without_m1;

pub(super) use scenes::run;
