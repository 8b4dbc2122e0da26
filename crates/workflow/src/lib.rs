//! Workflows, grouped by noun: observe, plan, and hand the plan over to be applied.
//!
//! Invariant: this crate connects the libraries to each other and to the disk; it prints nothing.
//! Its folders don't depend on each other in a cycle, which `tests/source_rules` checks.

pub mod agent;
mod answering;
pub mod apiserver;
pub mod apply;
pub mod bundle;
pub mod cert_lifetime;
pub mod certs;
pub mod collect;
pub mod config;
pub mod discover;
mod documents;
pub mod frontend;
pub mod hosts;
mod issuing_error;
pub mod kubeadm;
pub mod lint;
pub mod maintenance;
pub mod manifest;
pub mod member;
pub mod new_host;
pub mod node;
mod observe_error;
pub mod packages;
pub mod receipts;
pub mod recover;
pub mod request;
pub mod restore;
pub mod run;
pub mod snapshot;
pub mod ssh;
pub mod undelete;

pub use documents::write_documents;
pub use etcdha_model::Refusal;
pub use hosts::cluster::{Cluster, Logins};
pub use issuing_error::IssuingError;
pub use observe_error::ObserveError;
