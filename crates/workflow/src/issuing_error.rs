//! The error type for loading certificate templates and making requests from them.

use etcdha_host::files::FileError;
use etcdha_pki::{NameError, TemplateFinding};
use etcdha_planner::issuing::LeafError;

/// Why certificates can't be requested.
#[derive(Debug, thiserror::Error)]
pub enum IssuingError {
    /// A template or key file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A template is invalid.
    #[error(transparent)]
    Template(#[from] TemplateFinding),
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// A subject can't be encoded.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A lifetime is invalid.
    #[error("{field}: {reason}")]
    Lifetime {
        /// The field of the cluster file.
        field: &'static str,
        /// What is wrong.
        reason: String,
    },
}
