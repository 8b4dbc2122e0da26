//! Workflows for kubeadm's configuration.

pub mod config;
pub mod update;
