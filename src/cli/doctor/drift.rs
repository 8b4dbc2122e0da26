//! Adds to the inventory of `doctor` what `apply` would do.

use std::time::Duration;

use etcdha_inventory::{Fact, Inventory};
use etcdha_workflow::Cluster;
use etcdha_workflow::apply::compare_with_file;

use crate::cli::args::EtcdArgs;
use crate::cli::error::Outcome;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{apply, cluster_source};

/// It only becomes the deadline of steps, and none of them is run.
const WAIT: Duration = Duration::from_secs(600);

/// This follows the collection instead of running beside it. That shows which servers are down, so that
/// nothing waits for them twice, and both would otherwise try to listen on the ports of a new host.
pub(super) fn add(inventory: &mut Inventory, etcd: &EtcdArgs, session: &Session) -> Outcome<()> {
    // A declaration that was read from this host has nothing to be compared with.
    let Some((file, declared)) = cluster_source::read(session)?.zip(inventory.declared.clone())
    else {
        return Ok(());
    };
    let spec = Cluster::new(declared, session.hosts()).for_inspection();
    let request = apply::default_request(spec, &file.path, etcd, WAIT, session)?;
    inventory.drift = Fact::Known(block_on(compare_with_file(request, inventory))?);
    Ok(())
}
