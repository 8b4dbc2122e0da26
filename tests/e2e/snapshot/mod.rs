//! Snapshots of real servers, and members restored from them.

mod all_lost;
mod cluster_restore;
mod cluster_services;
mod cluster_systemd;
mod continuous;
mod drill;
mod encrypted;
mod faults;
mod first_run;
mod fixture;
mod inspect;
mod lost_log;
mod rejected;
mod restore;
mod rollback;
mod save;
mod save_concurrent;
mod schedule;
mod signed;
mod store;
mod store_proxy;
pub(crate) mod store_server;
mod store_tls;
mod timer;
mod v2_keys;
