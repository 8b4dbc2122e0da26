//! Turns an inventory into findings, for `status`, `doctor` and the verdict of `apply`.
//!
//! Each module judges one subject. `overview.rs` puts etcd and Kubernetes together, and `doctor/`
//! adds everything else. A part that was not collected is not judged.

mod advice;
mod agreement;
pub mod apiservers;
mod connection_error;
pub mod control_plane;
pub mod declared_members;
pub mod diagnose;
pub mod doctor;
mod drift;
mod kubernetes_releases;
mod member_problems;
mod member_row;
pub mod next_start;
pub mod overview;
pub mod pods;
mod quoted_error;
mod release_notes;
pub mod remarks;
pub mod schedules;
pub mod second_cluster;
pub mod status;
