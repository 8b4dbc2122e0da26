//! Gives a master's files the state that one key has in a stage of its rotation.
//!
//! The new key comes from the master's own record of the rotation. A replaced private key is backed up.
//! A replaced encryption configuration is kept beside the new one, because earlier backups need it.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::request::Key;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;
use crate::key_rotation::{MovedFiles, RotationStage};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstallKey {
    /// The master's directory of certificates.
    pub directory: PathBuf,
    #[serde(default, skip_serializing_if = "MovedFiles::is_empty")]
    pub moved: MovedFiles,
    pub key: Key,
    pub stage: RotationStage,
    /// The master's encryption configuration, if the step is about that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<PathBuf>,
}

impl fmt::Display for InstallKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = self.key.noun();
        match (self.stage, self.key) {
            (RotationStage::Accept, Key::Ca | Key::FrontProxyCa) => {
                write!(f, "store the cross certificate of {noun}")
            }
            (RotationStage::Accept, _) => write!(f, "add the successor of {noun}"),
            (RotationStage::Use, _) => write!(f, "switch to the successor of {noun}"),
            (RotationStage::Retire, _) => write!(f, "keep only the successor of {noun}"),
        }
    }
}

impl Description for InstallKey {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("go on instead".into())
    }
}
