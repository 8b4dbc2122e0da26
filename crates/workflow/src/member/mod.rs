//! Changes of the members. The crate `planner` plans them from the inventories that are collected here.

pub mod add;
pub(crate) mod declare;
pub(crate) mod departure;
pub mod phases;
mod remove;
pub mod replace;
pub mod repoint;
pub mod schedule;
pub mod update;

pub use remove::master_without_member;
