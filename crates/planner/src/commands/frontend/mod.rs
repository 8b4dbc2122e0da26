//! Plans the front end and the proxies for clients outside the cluster, and renders their files.

pub mod install;
pub mod proxy;
pub mod published;
