//! Creates a master's encryption configuration with a new key, or lets that key encrypt.

use std::fmt;
use std::path::{Path, PathBuf};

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

impl EncryptSecrets {
    /// Returns the empty file beside a configuration which says that etcd's history and free pages
    /// may still have Secrets in clear text. etcd can't be asked for that, so a run that is killed
    /// before it has dropped them leaves this mark for the next one.
    pub fn history_mark(configuration: &Path) -> PathBuf {
        configuration.with_added_extension("etcdha-pending")
    }

    /// True if Secrets were stored in clear text until this step, which then leaves the mark.
    pub fn ends_clear_text(&self) -> bool {
        self.encrypts && !self.creates
    }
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
