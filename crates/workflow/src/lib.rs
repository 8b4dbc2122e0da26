//! Workflows, grouped by noun: observe, plan, and hand the plan over to be applied.
//!
//! Invariant: this crate connects the libraries to each other and to the disk; it prints nothing.

pub mod apiserver;
pub mod apply;
pub mod bundle;
pub mod certs;
pub mod cluster;
pub mod collect;
pub mod config;
mod documents;
pub mod frontend;
pub mod kubeadm;
pub mod maintenance;
pub mod manifest;
pub mod member;
pub mod node;
mod observe_error;
pub mod packages;
pub mod receipts;
pub mod request;
pub mod run;
pub mod snapshot;
pub mod ssh;

pub use cluster::hosts::Cluster;
pub use documents::write_documents;
pub use etcdha_model::Refusal;
pub use observe_error::ObserveError;
