//! The effect of steps on the facts that a rebuild is planned from, and on what is left on its hosts.

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_inventory::remains::{
    Installation, MemberData, RebuildMarker, Remains, StartFiles, marker_location,
};
use etcdha_inventory::restoring::Occupancy;
use etcdha_model::{ClusterId, MemberId, NodeName};
use etcdha_steps::{Action, KubeadmInit, RestoreDataDir, Step, WriteFile};

use super::{CommandFacts, node_of};

impl CommandFacts for Rebuilding {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let on = node.as_ref();
        match &step.action {
            Action::WriteFile(file) => write(inventory, self, on, file),
            Action::RestoreDataDir(restore) => occupy_data_dir(self, on, restore),
            Action::MarkMaster(mark) => mark_master(self, &mark.node),
            Action::DeleteNode(delete) => delete_node(self, &delete.name),
            _ => {}
        }
    }
}

fn remains<'a>(inventory: &'a mut Inventory, on: Option<&NodeName>) -> Option<&'a mut Remains> {
    inventory.host_mut(on?)?.remains.known_mut()
}

fn external<'a>(facts: &'a mut Rebuilding, on: Option<&NodeName>) -> Option<&'a mut EtcdHost> {
    let mut hosts = facts.external.iter_mut();
    hosts.find(|host| Some(&host.member.name) == on)
}

fn write(
    inventory: &mut Inventory,
    facts: &mut Rebuilding,
    on: Option<&NodeName>,
    file: &WriteFile,
) {
    let Some(spec) = &inventory.declared else {
        return;
    };
    let is_marker = marker_location(spec).is_some_and(|(_, path)| path == file.path);
    let is_unit = file.path == spec.etcd.service.unit;
    let is_environment = file.path == spec.etcd.service.environment_file;
    let contents = file.contents.as_bytes();
    if let Some(host) = external(facts, on) {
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

/// Returns the member and the cluster that restored data belongs to.
fn owner_of(restore: &RestoreDataDir) -> Option<(MemberId, ClusterId)> {
    let founding = restore.founding().ok()?;
    let id = founding
        .member(&restore.member)
        .map_or(0, |member| member.id);
    Some((MemberId(id), ClusterId(founding.cluster_id())))
}

pub(super) fn restore_data(
    inventory: &mut Inventory,
    on: Option<&NodeName>,
    restore: &RestoreDataDir,
) {
    let Some(owner) = owner_of(restore) else {
        return;
    };
    if let Some(member) = remains(inventory, on).and_then(|remains| remains.member.as_mut()) {
        member.data = MemberData::Intact;
        member.owner = Some(owner);
    }
}

fn occupy_data_dir(facts: &mut Rebuilding, on: Option<&NodeName>, restore: &RestoreDataDir) {
    let Some((id, cluster)) = owner_of(restore) else {
        return;
    };
    if let Some(host) = external(facts, on) {
        host.has_data = true;
        host.has_member = true;
    }
    if let Some(member) = on.and_then(|name| facts.members.get_mut(name)) {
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

fn mark_master(facts: &mut Rebuilding, name: &str) {
    for node in facts.nodes.iter_mut().flat_map(|nodes| &mut nodes.listed) {
        node.is_control_plane |= node.name == name;
    }
}

fn delete_node(facts: &mut Rebuilding, name: &str) {
    if let Some(nodes) = &mut facts.nodes {
        nodes.listed.retain(|node| node.name != name);
    }
}
