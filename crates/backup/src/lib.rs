//! Saves snapshots and the writes after them, keeps them in directories and stores, and opens them again.
//!
//! Nothing here changes a cluster or knows its hosts. What a backup needs from those comes through a
//! [`HostReader`].

pub mod continuous;
mod host_reader;
pub mod inspect;
pub mod key;
pub mod save;
pub mod source;
pub mod store;

pub use host_reader::{FILE_PREFIX, HostReader};
