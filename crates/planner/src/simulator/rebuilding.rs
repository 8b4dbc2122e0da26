//! The effect of steps on the facts that a rebuild is planned from, and on what is left on its hosts.

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::rebuilding::RestoredNodes;
use etcdha_inventory::remains::{
    Installation, MemberData, RebuildMarker, Remains, StartFiles, marker_location,
};
use etcdha_inventory::restoring::Occupancy;
use etcdha_model::{ClusterId, MemberId, NodeName};
use etcdha_steps::{KubeadmInit, RestoreDataDir, WriteFile};

fn remains<'a>(inventory: &'a mut Inventory, on: Option<&NodeName>) -> Option<&'a mut Remains> {
    inventory.host_mut(on?)?.remains.known_mut()
}

fn external<'a>(inventory: &'a mut Inventory, on: Option<&NodeName>) -> Option<&'a mut EtcdHost> {
    let mut hosts = inventory.rebuilding.known_mut()?.external.iter_mut();
    hosts.find(|host| Some(&host.member.name) == on)
}

fn nodes(inventory: &mut Inventory) -> Option<&mut RestoredNodes> {
    inventory.rebuilding.known_mut()?.nodes.as_mut()
}

pub(super) fn write(inventory: &mut Inventory, on: Option<&NodeName>, file: &WriteFile) {
    let Some(spec) = inventory
        .declared
        .as_ref()
        .filter(|_| inventory.rebuilding.known().is_some())
    else {
        return;
    };
    let is_marker = marker_location(spec).is_some_and(|(_, path)| path == file.path);
    let is_unit = file.path == spec.etcd.service.unit;
    let is_environment = file.path == spec.etcd.service.environment_file;
    let contents = file.contents.as_bytes();
    if let Some(host) = external(inventory, on) {
        if is_unit {
            host.unit = Some(contents.to_vec());
        } else if is_environment {
            host.environment = Some(contents.to_vec());
        }
    }
    let Some(remains) = remains(inventory, on) else {
        return;
    };
    if is_marker {
        remains.rebuild = RebuildMarker::parse(contents);
    } else if let Some(member) = &mut remains.member {
        if is_unit {
            member.start_files = StartFiles::Incomplete;
        } else if is_environment {
            member.start_files = StartFiles::Present;
        }
    }
}

pub(super) fn restore_data(
    inventory: &mut Inventory,
    on: Option<&NodeName>,
    restore: &RestoreDataDir,
) {
    let Ok(founding) = restore.founding() else {
        return;
    };
    let cluster = ClusterId(founding.cluster_id());
    let id = MemberId(
        founding
            .member(&restore.member)
            .map_or(0, |member| member.id),
    );
    if let Some(member) = remains(inventory, on).and_then(|remains| remains.member.as_mut()) {
        member.data = MemberData::Intact;
        member.owner = Some((id, cluster));
    }
    if let Some(host) = external(inventory, on) {
        host.has_data = true;
        host.has_member = true;
    }
    let facts = inventory.rebuilding.known_mut();
    if let Some(member) = facts
        .zip(on)
        .and_then(|(facts, name)| facts.members.get_mut(name))
    {
        member.cluster = Some(cluster);
        member.target.data_dir.occupancy = Occupancy::Member(id);
    }
}

pub(super) fn set_running(inventory: &mut Inventory, on: Option<&NodeName>, runs: bool) {
    if let Some(member) = remains(inventory, on).and_then(|remains| remains.member.as_mut()) {
        member.runs = runs;
    }
}

pub(super) fn init(inventory: &mut Inventory, on: Option<&NodeName>, init: &KubeadmInit) {
    let Some((remains, files)) = remains(inventory, on).zip(init.files.get()) else {
        return;
    };
    if let Some(master) = &mut remains.master {
        master.installation = Installation::Finished;
        master.has_etcd_manifest = files.etcd.is_some();
    }
    if let Some(member) = remains.member.as_mut().filter(|_| files.etcd.is_some()) {
        member.start_files = StartFiles::Present;
        member.runs = true;
    }
}

pub(super) fn mark_master(inventory: &mut Inventory, name: &str) {
    for node in nodes(inventory)
        .into_iter()
        .flat_map(|nodes| &mut nodes.listed)
    {
        node.is_control_plane |= node.name == name;
    }
}

pub(super) fn delete_node(inventory: &mut Inventory, name: &str) {
    if let Some(nodes) = nodes(inventory) {
        nodes.listed.retain(|node| node.name != name);
    }
}
