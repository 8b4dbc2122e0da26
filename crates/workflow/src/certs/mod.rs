//! Workflows for certificates: issuing, checking, showing and revoking them.

pub(crate) mod apiserver;
pub mod check;
pub mod csr;
pub mod generate;
pub mod issuing;
pub(crate) mod names_in_use;
pub mod on_host;
pub(crate) mod paths;
pub mod revoke;
pub mod show;
pub mod sign;
pub(crate) mod signer;
