//! `restore` and `snapshot restore`.
//!
//! [`crate::loss`] names the repair that loses least, and `choice.rs` turns that into what `restore`
//! does. `rebuild.rs` and `cluster/` then decide within one procedure each.

pub mod choice;
pub mod cluster;
pub mod member;
pub mod rebuild;
pub mod snapshot_notes;
