//! Why a workflow could not look at the members and their apiservers.

use crate::cluster::ClusterError;
use crate::plan::ReceiptError;
use crate::sys::files::FileError;

use super::Refusal;
use super::issuing::IssuingError;

/// Why looking failed.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// etcd does not answer.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A receipt can't be read.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The templates are wrong.
    #[error(transparent)]
    Issuing(#[from] IssuingError),
    /// What was found is not what was meant.
    #[error("look at the hosts")]
    Refused(#[from] Refusal),
}
