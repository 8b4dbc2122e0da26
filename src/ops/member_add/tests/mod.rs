//! Plans and refusals from facts that were put together by hand.

pub(in crate::ops) mod facts;
mod plans;
mod refusals;
