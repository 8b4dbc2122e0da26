//! Runs the step [`StageData`].

use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_steps::{DataSwap, Outcome, StageData};

use super::swap_data::{copy_labels, is_new_in_place};
use super::{Operation, restore_data_dir};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for StageData {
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
