//! Writes a text file.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::FileText;
use etcdha_model::systemd::ServiceFile;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{FileExpectation, JoinTarget, Reversibility};

/// The file to write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WriteFile {
    /// A description, for display: `etcd.yaml (existing, 2 members)`.
    pub what: String,
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// The whole file. In a step from a receipt it may be a digest: see
    /// [`etcdha_model::is_recorded_as`].
    pub contents: FileText,
    /// What must be there now.
    pub expect: FileExpectation,
    /// The joining member that this file starts. Undoing then removes the file even if an earlier
    /// run left it, but only while that member does not vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts: Option<JoinTarget>,
}

impl fmt::Display for WriteFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.what)
    }
}

impl Description for WriteFile {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}

impl WriteFile {
    /// Returns the step that gives a file, as it was read, a new text in its own encoding.
    pub fn replacing(file: &ServiceFile, text: impl AsRef<str>) -> Self {
        let name = file.path.file_name().unwrap_or_default();
        Self {
            what: name.display().to_string(),
            path: file.path.clone(),
            mode: file.mode,
            contents: file.text.edited(text.as_ref()),
            expect: FileExpectation::of_text(&file.text),
            starts: None,
        }
    }
}
