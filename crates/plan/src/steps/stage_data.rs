//! Builds new data beside the old while the cluster still runs, so that a failure causes no
//! downtime.

use std::fmt;

use etcdha_host::files;
use etcdha_host::node::Node;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::restore_data_dir;
use super::restore_data_dir::RestoreDataDir;
use super::swap_data::{DataSwap, copy_labels, is_new_in_place};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The new data to build beside the old, before anything is stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StageData {
    /// The restore, into the staging directories.
    pub order: RestoreDataDir,
    /// The HashKV that its server must report at its first revision.
    pub hash_kv: u32,
    /// The later swap into place.
    pub swap: DataSwap,
}

impl fmt::Display for StageData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.swap.data_dir.place.display();
        write!(f, "make its new data beside {place}")
    }
}

impl Operation for StageData {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn restored_data_dir(&self) -> Option<&RestoreDataDir> {
        Some(&self.order)
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let outcome = stage(context, on, self, progress).await?;
        // The swap does this too, but here a failure costs no downtime.
        copy_labels(context.node(on)?, &self.swap)?;
        Ok(outcome)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        restore_data_dir::clean_up(context, on, &self.order)?;
        // Data that is already in place is undone by the swap step.
        discard(node, &self.swap)
    }
}

/// Builds the data, unless an earlier run has already built it or moved it into place.
async fn stage(
    context: &Context,
    on: &str,
    stage: &StageData,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    if is_new_in_place(node, &stage.swap)?
        || restore_data_dir::is_restored(context, on, &stage.order)?
    {
        return Ok(Outcome::Unchanged);
    }
    // Anything at that path is from an earlier attempt of ours.
    discard(node, &stage.swap)?;
    let made = restore_data_dir::restore(context, on, &stage.order, progress).await?;
    match made {
        Outcome::Restored { hash_kv, .. } if hash_kv != stage.hash_kv => {
            discard(node, &stage.swap)?;
            Err(StepError::PreconditionFailed {
                what: format!("HashKV of the new data on {on}"),
                expected: format!("{}, as the snapshot has it", stage.hash_kv),
                found: hash_kv.to_string(),
            })
        }
        made => Ok(made),
    }
}

pub(super) fn discard(node: &Node, swap: &DataSwap) -> Result<(), StepError> {
    for places in std::iter::once(&swap.data_dir).chain(&swap.wal_dir) {
        files::remove_tree(node.path(&places.new))?;
    }
    Ok(())
}
