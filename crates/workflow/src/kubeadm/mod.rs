//! Workflows for kubeadm's configuration.

pub mod config;
pub mod kubeconfig;
pub mod update;
