//! The benchmarks that need test hosts; `benches/README.md` describes them. The files `fixture`,
//! `options`, `report`, `run` and `tools` are those of `benches/join`.

mod apply;
mod by_ssh;
mod commands;
mod defrag;
mod doctor;
mod fixture;
mod hosts;
mod link;
mod members;
mod options;
mod ratios;
mod rebuild;
mod report;
mod restore;
mod run;
mod save;
mod scale;
mod stopwatch;
mod tools;
mod undelete;
mod upgrade;

pub(crate) use apply::{ApplyOptions, run as run_apply};
pub(crate) use by_ssh::run as run_by_ssh;
pub(crate) use commands::{CommandsOptions, run as run_commands};
pub(crate) use defrag::run as run_defrag;
pub(crate) use doctor::run as run_doctor;
pub(crate) use hosts::CommonOptions;
pub(crate) use link::{RelayOptions, relay};
pub(crate) use members::{MembersOptions, run as run_members};
pub(crate) use options::Options;
pub(crate) use rebuild::run as run_rebuild;
pub(crate) use restore::{RestoreOptions, run as run_restore};
pub(crate) use run::run;
pub(crate) use save::run as run_save;
pub(crate) use scale::run as run_scale;
pub(crate) use undelete::run as run_undelete;
pub(crate) use upgrade::run as run_upgrade;

/// If this variable is set, some benchmarks also print the progress of etcdha, which has the time of
/// each step.
const PROFILE: &str = "ETCDHA_BENCH_PROFILE";
