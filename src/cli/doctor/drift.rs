//! Adds to the inventory of `doctor` what `apply` would do.

use std::time::Duration;

use etcdha_inventory::drift::Drift;
use etcdha_inventory::{Fact, Inventory};
use etcdha_planner::commands::apply::drift::{completed, has_new_member};
use etcdha_workflow::Cluster;
use etcdha_workflow::apply::compare_with_file;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::{ExamineArgs, connected};
use crate::cli::args::EtcdArgs;
use crate::cli::error::Outcome;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{apply, cluster_source};

/// It only becomes the deadline of steps, and none of them is run.
const WAIT: Duration = Duration::from_secs(600);

/// Collects the inventory, and plans while the hosts' disks are measured. By then it is known which servers
/// are down, so nothing waits for them twice.
pub(super) fn collect_with_plan(args: &ExamineArgs, session: &Session) -> Outcome<Inventory> {
    let mut early = None;
    let spec = connected(session)?;
    let collected = args.collect_while(&spec, session, true, &mut |so_far| {
        // The check of a new member's host would find its ports taken.
        if !has_new_member(so_far) {
            // In the collector's runtime, it can use the collector's connections.
            let planning = plan(so_far, &args.etcd, session);
            early = Some(block_in_place(|| Handle::current().block_on(planning)));
        }
    });
    let mut inventory = collected?.inventory;
    match early {
        Some(planned) => complete(&mut inventory, planned?),
        None => add(&mut inventory, &args.etcd, session)?,
    }
    Ok(inventory)
}

pub(super) fn add(inventory: &mut Inventory, etcd: &EtcdArgs, session: &Session) -> Outcome<()> {
    let planned = block_on(plan(inventory, etcd, session))??;
    complete(inventory, planned);
    Ok(())
}

fn complete(inventory: &mut Inventory, planned: Option<Drift>) {
    if let Some(planned) = planned {
        inventory.drift = Fact::Known(completed(planned, inventory));
    }
}

/// Returns `None` for a declaration that was read from this host, which has nothing to be compared with.
async fn plan(inventory: &Inventory, etcd: &EtcdArgs, session: &Session) -> Outcome<Option<Drift>> {
    let Some((file, declared)) = cluster_source::read(session)?.zip(inventory.declared.clone())
    else {
        return Ok(None);
    };
    let spec = Cluster::new(declared, session.hosts()).for_inspection();
    let request = apply::default_request(spec, &file.path, etcd, WAIT, session)?;
    Ok(Some(Box::pin(compare_with_file(request, inventory)).await))
}
