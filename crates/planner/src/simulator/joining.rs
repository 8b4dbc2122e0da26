//! The effect of steps on hosts that join or leave, and on the apiservers that follow them.

use std::path::Path;

use etcdha_inventory::joining::{CaFileState, Joining, JoiningHost, PortState};
use etcdha_inventory::{Fact, InstalledMember, Inventory, PairState};
use etcdha_model::host::DataDirState;
use etcdha_model::{ApiserverUrl, Host, NodeName, Topology};
use etcdha_steps::{
    Action, CopyFromMaster, FileExpectation, JoinPart, JoinTarget, Repoint, RetireMember, Step,
    Supervisor, WriteFile,
};

use super::{CommandFacts, node_of};
use crate::member_files::{ca_in, etcd_manifest, supervisor_file};

impl CommandFacts for Joining {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let on = node.as_ref();
        match &step.action {
            Action::MakeLeaves(make) if make.leaves.iter().any(|leaf| leaf.kind != "apiserver") => {
                give_leaves(self, on);
            }
            Action::RemoveFile(removed) => {
                if let Some(host) = new_host(self, on) {
                    host.outdated_files.retain(|it| it != removed);
                }
            }
            Action::InstallCa(_) => give_ca(self, on),
            Action::CopyFromMaster(copy) => copy_ca(inventory, self, on, copy),
            Action::WriteFile(file) => write(inventory, self, on, file),
            Action::WaitCaughtUp(wait) => catch_up(inventory, self, on, &wait.member),
            Action::KubeadmJoin(join) if join.part == JoinPart::Node => start_kubelet(self, on),
            Action::RetireMember(retire) => {
                if let Some(host) = new_host(self, on) {
                    vacate(host, retire);
                }
            }
            _ => {}
        }
    }
}

fn new_host<'a>(joining: &'a mut Joining, node: Option<&NodeName>) -> Option<&'a mut JoiningHost> {
    joining
        .hosts
        .iter_mut()
        .find(|host| Some(&host.name) == node)
}

fn give_ca(joining: &mut Joining, node: Option<&NodeName>) {
    if let Some(host) = new_host(joining, node) {
        host.ca_file = CaFileState::Trusted;
    }
}

fn give_leaves(joining: &mut Joining, node: Option<&NodeName>) {
    for (_, state) in new_host(joining, node)
        .into_iter()
        .flat_map(|it| &mut it.certificates)
    {
        *state = PairState::Valid;
    }
}

fn write(inventory: &Inventory, joining: &mut Joining, node: Option<&NodeName>, file: &WriteFile) {
    if let Some((spec, host)) = inventory.declared.as_ref().zip(new_host(joining, node))
        && spec
            .member(&host.name)
            .is_some_and(|member| file.path == supervisor_file(spec, member))
    {
        host.manifest = Some(file.contents.to_string());
    }
}

/// Gives a new host the data and the open ports of the learner that has started there.
fn catch_up(
    inventory: &mut Inventory,
    joining: &mut Joining,
    node: Option<&NodeName>,
    target: &JoinTarget,
) {
    let Some((view, host)) = inventory.etcd.known().zip(new_host(joining, node)) else {
        return;
    };
    let mut members = view.members.iter();
    let Some(listed) = members.find(|listed| listed.info.peer_urls.contains(&target.peer_url))
    else {
        return;
    };
    host.data_dir = DataDirState::Member {
        member_id: listed.info.id,
        cluster_id: view.cluster_id,
    };
    for (_, state) in &mut host.ports {
        *state = PortState::InUse;
    }
    let installed = inventory
        .hosts
        .iter_mut()
        .find(|facts| facts.name == host.name);
    if let Some(installed) = installed.and_then(|facts| facts.installed.known_mut()) {
        installed.data_identity = Some((listed.info.id, view.cluster_id));
        installed.has_data = true;
        if let Some(text) = host.manifest.as_ref().filter(|_| host.service.is_none()) {
            installed.supervisor = Supervisor::Manifest {
                path: etcd_manifest(),
                expect: FileExpectation::of_text(text),
            };
        }
    }
}

/// Stops a host's etcd, and sets its files aside.
pub(super) fn retire(inventory: &mut Inventory, node: Option<&NodeName>) {
    let host = node.and_then(|name| inventory.host_mut(name));
    if let Some(host) = host {
        host.process = Fact::Absent;
        host.installed.known_mut().into_iter().for_each(clear);
    }
    if let Some(runs) = inventory.runs.known_mut() {
        runs.removals.uncleaned.retain(|name| Some(name) != node);
    }
}

fn clear(installed: &mut InstalledMember) {
    installed.data_identity = None;
    installed.has_data = false;
    // A unit is disabled, but its file stays.
    if matches!(installed.supervisor, Supervisor::Manifest { .. }) {
        installed.supervisor = Supervisor::Nothing;
    }
}

fn vacate(host: &mut JoiningHost, retire: &RetireMember) {
    if retire.data_dir == host.resolved_data_dir {
        let mut left = match &host.data_dir {
            DataDirState::Occupied(names) => names.clone(),
            DataDirState::Empty | DataDirState::Member { .. } => Vec::new(),
        };
        left.retain(|name| name != "member");
        host.data_dir = if left.is_empty() {
            DataDirState::Empty
        } else {
            DataDirState::Occupied(left)
        };
    }
    if let Some(inherited) = host
        .service
        .as_mut()
        .and_then(|service| service.inherited.as_mut())
    {
        inherited.runs_other = false;
        if let Some(log) = inherited
            .separate_log
            .as_mut()
            .filter(|_| retire.wal_dir.is_some())
        {
            log.owner = None;
        }
    }
    if let Supervisor::Manifest { path, .. } = &retire.starter {
        host.manifest
            .take_if(|_| host.service.is_none() && *path == etcd_manifest());
        host.other_etcd_manifests
            .retain(|other| Path::new(other) != path);
    }
    for (_, state) in host
        .ports
        .iter_mut()
        .filter(|(_, state)| *state == PortState::InUse)
    {
        *state = PortState::Free;
    }
}

/// Lets an apiserver run with its new manifest.
pub(super) fn repoint(inventory: &mut Inventory, node: Option<&NodeName>, repoint: &Repoint) {
    let rows = inventory.apiservers.known_mut().into_iter().flatten();
    let own = rows.filter(|row| node.is_some_and(|name| name.as_str() == row.node));
    for pod in own.filter_map(|row| row.pod.known_mut()) {
        pod.etcd = repoint.etcd.clone();
    }
}

/// Gives a new master etcd's CA, if that is among the files that all masters share.
fn copy_ca(
    inventory: &Inventory,
    joining: &mut Joining,
    node: Option<&NodeName>,
    copy: &CopyFromMaster,
) {
    let has_ca = inventory
        .declared
        .as_ref()
        .is_some_and(|spec| copy.paths.contains(&ca_in(&spec.pki.host_dir, spec)));
    if has_ca
        && let Some(host) = new_host(joining, node)
        && host.ca_file == CaFileState::Missing
    {
        host.ca_file = CaFileState::Trusted;
    }
}

fn start_kubelet(joining: &mut Joining, node: Option<&NodeName>) {
    if let Some(host) = new_host(joining, node) {
        host.is_kubelet_down = false;
    }
}

/// Gives a new master an apiserver that is ready, and is otherwise like that of a running one.
pub(super) fn start_apiserver(inventory: &mut Inventory, node: Option<&NodeName>) {
    let (Some(spec), Some(rows)) = (&inventory.declared, inventory.apiservers.known_mut()) else {
        return;
    };
    let Some(master) = node.and_then(|name| spec.member(name)) else {
        return;
    };
    let Some(mut row) = rows.iter().find(|row| row.pod.known().is_some()).cloned() else {
        return;
    };
    let url = ApiserverUrl::https(Host::Ip(master.address), spec.apiserver.port);
    row.node = master.name.to_string();
    row.url = url.to_string();
    row.ready = Ok(());
    if let Some(pod) = row.pod.known_mut() {
        pod.is_in_effect = true;
        if spec.topology == Topology::Stacked {
            pod.etcd.dial = vec![spec.client_url(master)];
        }
        if let Some(target) = &mut pod.target {
            target.name = master.name.clone();
            target.url = url;
        }
    }
    rows.retain(|other| other.node != row.node);
    rows.push(row);
}
