//! Creates a master's encryption configuration with a new key, or lets that key encrypt.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::file_name;
use crate::Reversibility;

/// A file that exists keeps its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptSecrets {
    pub path: PathBuf,
    /// True if the file is created where it is missing.
    pub creates: bool,
    /// True if the key encrypts afterwards. Otherwise a new one only decrypts.
    pub encrypts: bool,
}

impl fmt::Display for EncryptSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = file_name(&self.path);
        if self.creates {
            write!(f, "create {name} with a new key")
        } else {
            write!(f, "let the key in {name} encrypt")
        }
    }
}

impl Description for EncryptSecrets {
    fn reversibility(&self) -> Reversibility {
        if self.creates {
            Reversibility::Leaves("the key stays")
        } else {
            Reversibility::Irreversible("go on instead".into())
        }
    }
}
