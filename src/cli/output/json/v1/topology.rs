//! `etcdha topology`.

use serde::Serialize;

use super::RepointedApiserver;

/// The result of a topology move.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TopologyMoveResult<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// `stacked` or `external`.
    pub topology: &'a str,
    /// Voting members.
    pub voters: usize,
    /// How many of them may fail.
    pub tolerates_failures: usize,
    /// Longest time without a successful linearizable read, in milliseconds.
    pub longest_pause_millis: f64,
    /// Every apiserver.
    pub apiservers: Vec<RepointedApiserver<'a>>,
    /// Leaving members that still vote.
    pub still_voting: &'a [String],
    /// The path of the receipt; null if there was nothing to do.
    pub receipt: Option<&'a str>,
}
