//! `restore` and `snapshot restore`.
//!
//! [`crate::loss`] names the repair that loses least, and `choice.rs` turns that into what `restore`
//! does. `lost_files/`, `cluster/` and `rebuild/` then plan one procedure each. `copied/` supplies a
//! rebuild with the files that a snapshot lacks.

pub mod choice;
pub mod cluster;
pub mod copied;
mod disk;
pub mod lost_files;
pub mod member;
pub mod old_master;
pub mod origin;
pub mod rebuild;
pub mod snapshot_notes;
pub mod undelete;
