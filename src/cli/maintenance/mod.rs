//! The commands that maintain a running cluster, and the flow that they share.

pub(super) mod alarm;
pub(super) mod compact;
pub(super) mod defrag;
mod flow;
pub(super) mod release;
pub(super) mod restart;
mod snapshot_first;

pub(super) use flow::{Maintenance, RollingArgs};
pub(super) use snapshot_first::SnapshotFirst;
