//! Lets a program go on that a signal or systemd has suspended.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResumeProgram {
    pub program: String,
    /// The ID and the start time of its process. It is `None` for a unit that systemd has frozen.
    pub process: Option<(u32, u64)>,
}

impl fmt::Display for ResumeProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "let the frozen {} go on", self.program)
    }
}

impl Description for ResumeProgram {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
