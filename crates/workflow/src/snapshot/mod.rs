//! Workflows for snapshot files: saving, storing, inspecting, scheduling and testing them.

pub mod continuous;
pub mod drill;
pub mod files;
pub mod inspect;
pub mod key;
pub mod restore;
pub mod save;
pub mod schedule;
pub mod source;
pub mod store;
