//! Which etcd the kube-apiservers use.

pub(super) mod repoint;
mod roll;
pub(super) mod status;

pub(in crate::cli) use repoint::EtcdFileArgs;
pub(in crate::cli) use roll::{Row, parse_wait, rows};
pub(in crate::cli) use status::{apiserver_tables, json_apiserver, json_lease};
