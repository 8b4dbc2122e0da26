//! The benchmarks behind `benches/join`, `apply`, `defrag`, `doctor`, `members`, `rebuild`,
//! `restore` and `ssh`. In the first, a master's etcd joins alternately through kubeadm's own phase and
//! through etcdha, on one cluster with data and a writer.

mod apply;
mod by_ssh;
mod defrag;
mod doctor;
mod fixture;
mod latency;
mod members;
mod options;
mod ratios;
mod rebuild;
mod report;
mod restore;
mod run;
mod tools;

pub(crate) use apply::{ApplyOptions, run as run_apply};
pub(crate) use by_ssh::{SshOptions, run as run_by_ssh};
pub(crate) use defrag::{DefragOptions, run as run_defrag};
pub(crate) use doctor::run as run_doctor;
pub(crate) use members::{MembersOptions, run as run_members};
pub(crate) use options::Options;
pub(crate) use rebuild::run as run_rebuild;
pub(crate) use restore::{RestoreOptions, run as run_restore};
pub(crate) use run::run;

/// If this variable is set, `apply` and `join` also print the progress of etcdha, which has the time of
/// each step.
const PROFILE: &str = "ETCDHA_BENCH_PROFILE";
