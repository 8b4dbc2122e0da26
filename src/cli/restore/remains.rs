//! Collects what is left on the hosts, for `restore` and `recover`.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::{Inventory, Part};
use etcdha_model::{MemberState, NodeName};
use etcdha_workflow::Cluster;
use etcdha_workflow::collect::{Purpose, Sources, collect};

use crate::cli::error::CliError;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Reads every host but those that are `lost`. With `access`, it also asks the members for a quorum.
pub(in crate::cli) fn collect_remains(
    declared: &Cluster,
    lost: &[NodeName],
    access: Option<&ClusterAccess>,
    session: &Session,
) -> Result<Inventory, CliError> {
    let spec = without_lost(declared, lost);
    let mut parts = vec![Part::Setups, Part::Remains];
    let sources = match access {
        Some(access) => {
            parts.push(Part::Etcd);
            Sources::new(Purpose::Verdict, Some(&spec), access)
        }
        None => Sources::without_etcd(Purpose::Verdict, Some(&spec), spec.hosts.request_timeout()),
    };
    let run = Some(&session.run);
    let reading = session
        .output()
        .progress("checking what is left on the hosts");
    let inventory = block_on(async { collect(Sources { run, ..sources }, &parts).inventory })?;
    reading.done();
    Ok(inventory)
}

/// Returns the cluster in which the `lost` members are absent, and are never logged in to.
pub(super) fn without_lost(declared: &Cluster, lost: &[NodeName]) -> Cluster {
    let mut spec = declared.clone();
    let mut lost = Vec::from_iter(spec.members.extract_if(.., |it| lost.contains(&it.name)));
    for member in &mut lost {
        (member.state, member.ssh, member.root) = (Some(MemberState::Absent), None, None);
    }
    spec.absent.append(&mut lost);
    spec
}
