//! Says which programs of a node have to be started or restarted, and whether that is safe.

use etcdha_inventory::Inventory;
use etcdha_inventory::kubernetes::ComponentHealth;
use etcdha_inventory::pods::{Manifest, Process};
use etcdha_inventory::programs::{RunningComponent, Service, ServiceRole};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::{Refusal, RefusalId, Role};

use super::TriedNode;
use crate::guards::next_start::ensure_restart_keeps_members;

/// Checks that the member which this service would start can neither expel the others nor begin a new
/// cluster on an empty disk.
///
/// # Errors
/// It could do one of those, or that is unknown.
pub fn ensure_harmless_start(
    inventory: &Inventory,
    node: TriedNode<'_>,
    service: &Service,
) -> Result<(), Refusal> {
    if matches!(service.role, ServiceRole::Balancer | ServiceRole::Backup)
        || !node.member.roles.contains(&Role::Etcd)
    {
        return Ok(());
    }
    let name = node.name();
    let setup = crate::guards::known::require(
        &node.host.setup,
        format_args!("the setup of etcd on {name}"),
    )?;
    let Some(setup) = setup else { return Ok(()) };
    let starts_member = setup.unit.is_some() == (service.role == ServiceRole::Etcd);
    if !starts_member || node.host.process.known().is_some() {
        return Ok(());
    }
    ensure_restart_keeps_members(name, setup, &FlagChanges::new())?;
    let has_log = node.host.data.known().is_some_and(|data| data.has_log);
    // A member whose first list names others asks them, and exits if they know it already.
    let asks_others = setup.value("initial-cluster-state") == Some("existing")
        || (setup.list("initial-cluster").len() > 1
            && inventory.etcd.known().is_some_and(|view| view.has_quorum));
    if has_log || asks_others {
        return Ok(());
    }
    let what = format!(
        "{name} has no data of etcd, so starting {} there would begin an empty cluster",
        service.name
    );
    let fix = "put the data back first, or replace the member; doctor says which";
    Err(Refusal::new(RefusalId::NewerDataLeft, what, fix))
}

/// Returns the components that run and don't work although their apiserver does, each with the reason.
pub fn stuck_components<'a>(
    inventory: &Inventory,
    node: TriedNode<'a>,
) -> Vec<(&'a str, &'a RunningComponent, &'a str)> {
    let mut rows = inventory.apiserver_rows().iter();
    let has_api = rows.any(|row| row.node == node.name().as_str() && row.ready.is_ok());
    let components = node.health.components.iter().filter(|_| has_api);
    let stuck = components.filter_map(|(name, running)| match &running.health {
        ComponentHealth::Unhealthy(why) => Some((name.as_str(), running, why.as_str())),
        _ => None,
    });
    stuck.collect()
}

/// Returns true if a restart of the kubelet may help: it registers its Node only when it starts, and
/// waits up to five minutes before it tries a pod again.
pub fn needs_new_kubelet(inventory: &Inventory, node: TriedNode<'_>) -> bool {
    let mut pods = node
        .host
        .pods
        .known()
        .into_iter()
        .flat_map(|master| &master.pods);
    let lacks_component = pods
        .any(|pod| pod.process == Process::Absent && matches!(pod.manifest, Manifest::Valid(_)));
    let has_pod = node
        .host
        .setup
        .known()
        .is_some_and(|setup| setup.unit.is_none());
    let lacks_node = node.health.has_joined && node.is_registered(inventory) == Some(false);
    lacks_component || lacks_node || (has_pod && node.host.process.is_absent())
}
