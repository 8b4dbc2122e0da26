//! The commands for snapshots that need hosts: they collect the files for a rebuild, install schedules,
//! and restore a snapshot on one member or for a drill. The crate `backup` saves and stores snapshots.

pub mod drill;
pub mod files;
pub mod known_keys;
pub mod on_hosts;
pub mod restore;
pub mod schedule;
