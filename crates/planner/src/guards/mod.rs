//! The checks that several commands share. Each exists once, and findings use the same ones.

pub(crate) mod agreement;
pub mod applied;
pub mod health;
pub mod known;
pub mod next_start;
pub mod releases;
pub(crate) mod rotation;
