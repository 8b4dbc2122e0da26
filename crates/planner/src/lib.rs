//! Everything that decides, as pure functions of an inventory.
//!
//! `examine` turns an inventory into findings, and `commands` turns it and a request into a plan.
//! Both use the same `guards`, `damage` for what is broken on a host, and `loss` for a
//! cluster that has lost files or data.
//! The `simulator` applies a plan's steps to an inventory.
//!
//! Invariant: this crate does no I/O. It depends on neither `host` nor `clients`, and `clippy.toml`
//! forbids the standard library's files, clocks and variables here.

pub mod commands;
pub mod credentials;
pub mod damage;
pub mod examine;
pub mod findings;
pub mod frontend_files;
pub mod guards;
pub mod issuing;
pub mod kubeadm_config;
pub mod leadership;
pub mod loss;
#[cfg(test)]
mod matching_tests;
pub mod member_files;
pub mod plain_etcd;
pub mod request;
pub mod rolling;
pub mod simulator;

pub use request::{Command, Options, Planning, PromoteRequest, ReleaseRequest, Request};
