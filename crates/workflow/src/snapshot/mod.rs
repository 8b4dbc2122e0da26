//! Workflows for snapshot files: saving, storing, inspecting, scheduling and testing them.

pub mod drill;
pub mod inspect;
pub mod restore;
pub mod save;
pub mod schedule;
pub mod source;
pub mod store;
pub mod v2_keys;
