//! The cluster file: finding, reading and creating it, and the other files that an operator names.

pub mod file;
pub mod init;
pub mod operator_file;
pub(crate) mod writable;
