//! The Kubernetes demo: a single kubeadm master becomes three, and the API survives the loss of
//! each. One file per scene.

mod cluster_file;
mod front_end;
mod grow;
mod history;
mod masters;
mod power_loss;
mod repoint;
mod scenes;
mod single_master;
mod verify;
mod without_m1;

pub(super) use scenes::run;
