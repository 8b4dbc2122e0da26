//! Checks on a joining member in the member list.

use etcdha_model::{ClientUrl, NodeName, PeerUrl};
use serde::{Deserialize, Serialize};

/// A member that joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinTarget {
    pub name: NodeName,
    /// Where other members will reach it; identifies it in the member list.
    pub peer_url: PeerUrl,
    /// Where clients will reach it.
    pub client_url: ClientUrl,
}
