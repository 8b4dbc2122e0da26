//! Plans the phases of `apply` and `reset` that concern the nodes of Kubernetes.
//!
//! `workflow/apply/` collects their facts, and puts them in order with the changes of the members.

pub mod absent;
pub mod addons;
pub mod clients;
pub mod dns;
pub mod endpoint;
pub mod http_proxy;
pub mod join;
pub mod kube_proxy;
pub mod kubelet;
pub mod newcomers;
pub mod preflight;
#[cfg(test)]
mod simulated_tests;
pub mod still_used;
#[cfg(test)]
mod tests;
