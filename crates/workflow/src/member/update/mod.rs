//! `member update`: a member gets another address, and keeps its data.
//!
//! While its host has both addresses, the crate `planner` plans that. If the old address is gone
//! already, [`address_gone`] takes over.

pub mod address_gone;
mod declare;

pub use declare::{declare, moved};

pub use crate::collect::moving::observe;
