//! Tests of plans and refusals, from constructed facts.

mod bootstrap_state;
pub(crate) mod facts;
mod plans;
mod refusals;
