//! The races behind `benches/join`, `benches/members` and `benches/ssh`. The first: one master's etcd joins by kubeadm's own phase and by etcdha, in turn,
//! on one cluster with data and a writer.

mod by_ssh;
mod distance;
mod field;
mod members;
mod options;
mod report;
mod run;
mod ways;

pub(crate) use by_ssh::{SshOptions, run as run_by_ssh};
pub(crate) use members::{MembersOptions, run as run_members};
pub(crate) use options::Options;
pub(crate) use run::run;
