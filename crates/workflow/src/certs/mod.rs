//! Workflows for certificates: issuing, checking, showing and revoking them.

pub(crate) mod applications;
pub(crate) mod chain;
pub mod check;
pub mod check_running;
pub mod client;
pub mod csr;
pub mod generate;
pub mod inventory;
pub mod issuing;
pub(crate) mod key_copies;
pub(crate) mod last_copies;
pub mod names_in_use;
mod node_files;
pub mod on_host;
pub(crate) mod paths;
pub(crate) mod peer_ca;
pub mod retired;
pub(crate) mod revocation_lists;
pub mod revoke;
pub mod rotation_file;
pub(crate) mod servers;
pub mod show;
pub mod sign;
pub(crate) mod signer;
