//! The error type for observing members and their apiservers.

use etcdha_engine::ReceiptError;
use etcdha_host::files::FileError;
use etcdha_model::etcd::ClusterError;

use super::Refusal;
use crate::IssuingError;
use crate::hosts::etcd_access::AccessError;

/// Why observing failed.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// etcd does not respond.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// There is no CA to verify etcd with.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A receipt can't be read.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The certificate templates are invalid.
    #[error(transparent)]
    Issuing(#[from] IssuingError),
    /// A check refused what was found, such as a host that is not the intended one.
    #[error("inspect the hosts")]
    Refused(#[from] Refusal),
}
