//! Verifies that the members of a restored cluster hold the snapshot's data. After that, the
//! restore counts as done.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::{RestoredCluster, Reversibility};

/// The cluster to verify.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyRestored {
    #[serde(flatten)]
    pub cluster: RestoredCluster,
}

impl fmt::Display for VerifyRestored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (hash, count) = (
            self.cluster.hash_kv,
            counted(self.cluster.members.len(), "member"),
        );
        write!(f, "verify: HashKV {hash} of the snapshot on {count}")
    }
}

impl Description for VerifyRestored {
    fn reversibility(&self) -> Reversibility {
        // From here on clients may write.
        Reversibility::Irreversible("old data is kept".into())
    }
}
