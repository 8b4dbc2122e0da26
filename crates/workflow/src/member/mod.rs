//! Changes of the members. The crate `planner` plans them from the inventories that are collected here.

pub mod add;
mod declare;
pub(crate) mod departure;
pub mod phases;
mod remove;
pub mod replace;
pub mod repoint;
pub mod schedule;
pub mod update;
