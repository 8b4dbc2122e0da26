//! Plans `apply` and `reset`: what they refuse, which phases they have, and those about nodes.
//!
//! `workflow/apply/` collects their facts. It also plans the phases that are other commands, such as
//! `frontend install`, with the planners of those.

pub mod absent;
pub mod addons;
pub mod clients;
pub mod create;
pub mod defaults;
pub mod dns;
pub mod endpoint;
pub mod etcd_changes;
pub mod etcd_only;
pub mod external_etcd;
#[cfg(test)]
mod host_tests;
pub mod hosts;
pub mod http_proxy;
pub mod join;
pub mod kube_proxy;
pub mod kubelet;
pub mod newcomers;
pub mod order;
pub mod preflight;
pub mod reset;
pub mod stage;
pub mod still_used;
#[cfg(test)]
pub(crate) mod tests;
pub mod wipe;
