//! The cluster file: finding and reading it, and the other files that an operator names.

pub mod file;
pub(crate) mod kubeadm_file;
pub(crate) mod writable;
