//! Has the apiserver write all encrypted objects again, until etcd has none with another key.
//!
//! Only the count in etcd is trusted, because an admission webhook may reject a write.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, EtcdUse, Reversibility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RewriteEncrypted {
    pub api: ApiClient,
    /// The etcd of the apiserver on the step's node.
    pub etcd: EtcdUse,
    /// The resources as the encryption configuration names them, such as `secrets`.
    pub resources: Vec<String>,
    /// The name of the key that all of them must have. Without it, any key will do.
    pub key: Option<String>,
}

impl fmt::Display for RewriteEncrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("encrypt all objects with the new key, and count them in etcd")
    }
}

impl Description for RewriteEncrypted {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
