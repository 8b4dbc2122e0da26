//! Reads what `snapshot restore` plans from: a snapshot, and the directories of one member.

mod observe;

use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use etcdha_engine::{Context, StepError};
use etcdha_host::node::Node;
use etcdha_inventory::restoring::{MemberTarget, Occupancy};
use etcdha_planner::commands::restore::member::{MemberRestore, restore_step};
pub use observe::{ObserveError, observe};
pub(crate) use observe::{observe_dir, owner, reserve_space, snapshot, writer_on};

/// A restore of one member, with the way to its snapshot and its host. It dereferences to the request.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The decoded file, if it had to be downloaded or decoded and so is not the named one.
    pub opened: Option<Arc<File>>,
    /// The node that the member runs on.
    pub node: Node,
    pub request: MemberRestore,
}

impl Deref for RestoreRequest {
    type Target = MemberRestore;

    fn deref(&self) -> &MemberRestore {
        &self.request
    }
}

impl DerefMut for RestoreRequest {
    fn deref_mut(&mut self) -> &mut MemberRestore {
        &mut self.request
    }
}

/// Whether an earlier run has restored exactly this directory, and no etcd has run on it since.
///
/// # Errors
/// Files that can't be read.
pub fn is_done(
    request: &RestoreRequest,
    observed: &MemberTarget,
    context: &Context,
) -> Result<bool, StepError> {
    let Ok(step) = restore_step(request, observed) else {
        return Ok(false);
    };
    match observed.data_dir.occupancy {
        Occupancy::Empty => Ok(false),
        _ => context.is_restored(request.node.name.as_str(), &step),
    }
}
