//! The demos behind `scripts/demo`: etcdha's main job as a user sees it, against real etcd
//! ([`etcd`]) and against real Kubernetes ([`kubernetes`]).
//!
//! A scene is a file with one function that takes the shared [`fixture::Fixture`]; a demo is a
//! folder of scenes plus the history that they record. A scene prints a headline, the commands with
//! their real output, and what was verified.

mod etcd;
mod fixture;
mod front_end;
mod kubernetes;
mod options;
mod run;
mod show;

pub(crate) use options::Options;
pub(crate) use run::run;
