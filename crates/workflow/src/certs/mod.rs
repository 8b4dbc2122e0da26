//! Workflows for certificates: issuing, checking, showing and revoking them.

pub(crate) mod apiserver;
pub mod check;
pub mod csr;
pub mod enable_tls;
pub mod files_in_use;
pub mod generate;
pub mod issuing;
pub mod names_in_use;
pub mod on_host;
pub(crate) mod paths;
pub mod revoke;
pub mod show;
pub mod sign;
pub(crate) mod signer;
