//! Plans `etcd repoint` and `etcd repoint --servers previous`: the manifest of one apiserver at a time is
//! replaced, and it is verified to work before the next one follows.
//!
//! `desired.rs` renders the manifests that the collector then tries, `preflight.rs` has the refusals,
//! and `plan.rs` orders the steps.

pub mod desired;
mod plan;
mod preflight;
#[cfg(test)]
pub(crate) mod tests;

use etcdha_inventory::repointing::Repointing;
use etcdha_model::Refusal;
use etcdha_steps::Plan;

use crate::Planning;
use crate::request::RepointRequest;

/// Plans for the apiservers that the collector has prepared. The plan is empty if there are none.
///
/// # Errors
/// An apiserver would not work with its new etcd, or would serve different data.
pub fn plan(
    request: &Planning<RepointRequest>,
    facts: Option<&Repointing>,
) -> Result<Plan, Refusal> {
    match facts {
        Some(facts) => plan::plan(request, facts),
        None => Ok(Plan::default()),
    }
}
