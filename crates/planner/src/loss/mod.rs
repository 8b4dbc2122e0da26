//! Says what a cluster has lost, and which repair loses least. `restore`, `recover` and `doctor` share
//! it.

pub mod data;
pub mod diagnosis;
pub(crate) mod hosts;
pub mod lost_files;
