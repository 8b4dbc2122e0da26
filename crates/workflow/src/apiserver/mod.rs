//! Workflows for kube-apiservers: which etcd they use, and pointing them at another.

pub(crate) mod api;
pub(crate) mod credentials;
pub mod nodes;
pub(crate) mod outage;
