//! Writes, updates or removes a master's record of a rotation of Kubernetes' keys.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::key_rotation::{RotationRecord, RotationStage};
use crate::{ApiClient, Reversibility, Transient};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordRotation {
    /// The master's directory of certificates.
    pub directory: PathBuf,
    pub part: RecordPart,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RecordPart {
    /// Completes the record, and writes it.
    Begin {
        /// The apiserver that issues a token of the old key.
        api: Box<ApiClient>,
        #[serde(skip)]
        record: Transient<RotationRecord>,
    },
    /// Records that the whole cluster has finished this stage.
    Done(RotationStage),
    End,
}

impl fmt::Display for RecordRotation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = RotationRecord::FILE_NAME;
        match self.part {
            RecordPart::Begin { .. } => write!(f, "store the new keys in {name}"),
            RecordPart::Done(_) => write!(f, "record the progress in {name}"),
            RecordPart::End => write!(f, "remove {name}"),
        }
    }
}

impl Description for RecordRotation {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
