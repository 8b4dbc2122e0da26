//! The cluster file: finding and reading it, and the other files that an operator names.

pub mod file;
pub mod named_files;
pub mod operator_file;
pub(crate) mod writable;
