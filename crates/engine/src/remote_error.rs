//! Carries a step's error from an agent to the run that reports it.

use etcdha_host::files::FileError;
use etcdha_host::remote::{RemoteFileError, RemoteHost, RpcError, decode};
use etcdha_model::RefusalId;
use serde::{Deserialize, Serialize};

use crate::engine::error_chain;
use crate::error::StepError;

/// Converts the error about a file back, so that it names the file's host once.
type FileErrorOf<'a> = &'a dyn Fn(&RemoteFileError) -> FileError;

/// Keeps the kinds of errors that change how a run ends, or what it advises. Others become text.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteStepError {
    File(RemoteFileError),
    PreconditionFailed {
        what: String,
        expected: String,
        found: String,
    },
    Pod {
        error: String,
        reasons: Vec<String>,
        fixes: Vec<String>,
    },
    Refused {
        id: RefusalId,
        what: String,
        fix: String,
    },
    Other(String),
}

impl RemoteStepError {
    pub(crate) fn of(error: StepError) -> Self {
        match error {
            StepError::File(error) => Self::File(RemoteFileError::of(&error)),
            StepError::PreconditionFailed {
                what,
                expected,
                found,
            } => Self::PreconditionFailed {
                what,
                expected,
                found,
            },
            StepError::Pod {
                error,
                reasons,
                fixes,
            } => Self::Pod {
                error: error.to_string(),
                reasons,
                fixes,
            },
            StepError::Refused { id, what, fix } => Self::Refused { id, what, fix },
            error => Self::Other(error_chain(&error)),
        }
    }

    fn error(self, file_error: FileErrorOf<'_>) -> StepError {
        match self {
            Self::File(failure) => StepError::File(file_error(&failure)),
            Self::PreconditionFailed {
                what,
                expected,
                found,
            } => StepError::PreconditionFailed {
                what,
                expected,
                found,
            },
            Self::Pod {
                error,
                reasons,
                fixes,
            } => StepError::Pod {
                error: Box::new(StepError::Message(error)),
                reasons,
                fixes,
            },
            Self::Refused { id, what, fix } => StepError::Refused { id, what, fix },
            Self::Other(text) => StepError::Message(text),
        }
    }
}

/// Returns why a job of the engine has no result.
pub(crate) fn job_error(
    host: &RemoteHost,
    error: RpcError,
    file_error: FileErrorOf<'_>,
) -> StepError {
    match error {
        RpcError::Failed(why) => match decode::<RemoteStepError>(&why) {
            Ok(reason) => reason.error(file_error),
            Err(error) => invalid_message(&error),
        },
        RpcError::Lost(why) => StepError::File(host.lost(&why)),
    }
}

pub(crate) fn invalid_message(error: &serde_json::Error) -> StepError {
    StepError::Message(error.to_string())
}
