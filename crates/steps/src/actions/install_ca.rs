//! Writes the CA certificate beside the nodes' own certificates.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The destinations of the CA certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallCa {
    /// The files to write.
    pub targets: Vec<CaTarget>,
}

/// One destination of the CA certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CaTarget {
    /// The node.
    pub on: String,
    /// The file.
    pub path: PathBuf,
}

impl fmt::Display for InstallCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.targets.as_slice() {
            [_] => write!(f, "write the CA certificate"),
            many => write!(f, "write the CA certificate in {} places", many.len()),
        }
    }
}

impl Description for InstallCa {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        self.targets.iter().map(|ca| ca.on.as_str()).collect()
    }

    fn written(&self) -> Vec<&Path> {
        self.targets.iter().map(|ca| ca.path.as_path()).collect()
    }
}
