//! Why a step failed.

use etcdha_model::{NodeName, RefusalId};

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] etcdha_host::files::FileError),
    /// etcd refused or did not answer.
    #[error(transparent)]
    Cluster(#[from] etcdha_model::etcd::ClusterError),
    /// An apiserver refused or did not answer.
    #[error(transparent)]
    Api(#[from] etcdha_clients::apiserver::ApiError),
    /// A key or certificate could not be made.
    #[error(transparent)]
    Pki(Box<dyn std::error::Error + Send + Sync>),
    /// The snapshot could not be restored to a database.
    #[error(transparent)]
    Restore(#[from] etcdha_formats::snapshot::restore::RestoreError),
    /// Two members of a restored cluster would get the same ID.
    #[error(transparent)]
    SameId(#[from] etcdha_formats::datadir::SameId),
    /// A snapshot store refused or did not answer.
    #[error(transparent)]
    Store(#[from] etcdha_clients::s3::S3Error),
    /// The kernel's state could not be read or changed.
    #[error(transparent)]
    Kernel(#[from] etcdha_balancer::dataplane::DataPlaneError),
    /// Something has changed since the plan was made.
    #[error("{what} changed since the plan was made: expected {expected}, found {found}")]
    PreconditionFailed {
        /// The file or member.
        what: String,
        /// What the plan expected.
        expected: String,
        /// What is there.
        found: String,
    },
    /// A wait timed out.
    #[error("timed out after {seconds} s waiting for {what}: {last}")]
    Timeout {
        /// What was waited for.
        what: String,
        /// The timeout, in seconds.
        seconds: u64,
        /// What was last seen.
        last: String,
    },
    /// A member was fully set up but did not start.
    #[error("{member} did not start within {seconds} s: {last}")]
    NotStarted {
        member: NodeName,
        /// How long it was waited for.
        seconds: u64,
        /// What was last seen.
        last: String,
    },
    /// A wait for static pods timed out, with the reasons found on their hosts.
    #[error("{error}\n{}", reasons.join("\n"))]
    Pod {
        /// The timeout.
        error: Box<StepError>,
        /// What was found, one line for each host.
        reasons: Vec<String>,
        /// What to do about it.
        fixes: Vec<String>,
    },
    /// A step that only checks has found a reason not to go on. If nothing has changed yet, the run
    /// ends as a refusal.
    #[error("{what}")]
    Refused {
        id: RefusalId,
        /// What was found.
        what: String,
        /// What to do about it.
        fix: String,
    },
    /// The receipt can't be written, so the step could not be undone later.
    #[error("the record of this run can't be written")]
    Record(#[from] super::receipt_file::ReceiptError),
    /// Any other failure, such as a program that has exited with an error, or a host that this run
    /// has no access to.
    #[error("{0}")]
    Message(String),
}

impl StepError {
    /// True if etcd may answer the same request a moment later.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.is_transient())
    }
}
