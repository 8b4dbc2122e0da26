//! Has a host's package manager download programs of Kubernetes, without installing them.

use std::fmt;

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{PackageManager, Reversibility};

/// The packages. With apt they are also put on hold, so that no automatic update installs them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchRelease {
    pub manager: PackageManager,
    pub packages: Vec<String>,
    pub release: KubernetesVersion,
}

impl fmt::Display for FetchRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (program, packages) = (self.manager.program(), self.packages.join(", "));
        write!(f, "{program}: download {packages} {}", self.release)
    }
}

impl Description for FetchRelease {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the downloads are kept")
    }
}
