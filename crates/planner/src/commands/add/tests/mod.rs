//! Tests of plans and refusals, from constructed facts.

mod bootstrap_state;
pub(crate) mod fixtures;
mod plans;
mod refusals;

pub(crate) use super::plan::plan;
