//! Plans `apply` and `reset`: what they refuse, which phases they have, and the steps of each phase.
//!
//! `order.rs` lists the phases for a cluster that runs, and `creation.rs` those that come before on bare
//! hosts. `stage.rs` leads to the planner of each phase. The changes of members and their restarts are
//! planned by the commands of those names.

pub mod absent;
pub mod addons;
pub mod backups;
pub mod certificates;
pub mod clients;
pub mod components;
pub mod create;
pub mod creation;
mod decisions;
pub mod defaults;
pub mod dns;
pub mod drift;
pub mod endpoint;
pub mod etcd_changes;
pub mod etcd_only;
pub mod external_etcd;
pub mod facts;
pub mod fields;
pub mod first_master;
pub mod front_end;
pub mod hand_back;
#[cfg(test)]
mod host_tests;
pub mod hosts;
pub mod http_proxy;
pub mod inputs;
pub mod join;
pub mod joint_start;
pub mod kube_proxy;
pub mod kubelet;
pub mod masters;
pub mod newcomers;
mod observed;
pub mod order;
pub mod preflight;
pub mod preparation;
pub mod proxy_restart;
pub mod repair;
pub mod reset;
pub mod stage;
pub mod still_used;
#[cfg(test)]
pub(crate) mod tests;
pub mod upgrade;
pub mod wipe;

pub use observed::ApplyFacts;
