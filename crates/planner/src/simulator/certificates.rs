//! The effect of steps on certificates, and on the programs that read them.

use std::net::IpAddr;

use etcdha_inventory::certificate_files::{APISERVER, CertificateUse, ETCD};
use etcdha_inventory::issuance::{CaState, Issuance};
use etcdha_inventory::keys::{KeyFacts, RotationFacts};
use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::{Fact, Inventory, PairState};
use etcdha_model::NodeName;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::certificate_file::replace_ca;
use etcdha_steps::key_rotation::{RotationRecord, RotationStage};
use etcdha_steps::{
    Action, CopyFromMaster, InstallCa, InstallKey, LeafIssue, MakeLeaves, RecordPart,
    RecordRotation, ReplaceCertificates, Step, StoreCa, StorePart,
};

use super::services::add_file;
use super::{CommandFacts, node_of};

impl CommandFacts for RotationFacts {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let (on, found) = (node.as_ref(), &mut self.certificates);
        match &step.action {
            Action::StoreCa(store) => store_ca(inventory, self, store),
            Action::RecordRotation(record) => record_rotation(&mut self.keys, on, record),
            Action::CopyFromMaster(copy) => copy_record(&mut self.keys, on, copy),
            Action::InstallKey(install) => install_key(found, &self.keys, on, install),
            Action::ReplaceCertificates(replace) => replace_files(found, on, replace),
            Action::RestartProgram(restart) => restart_program(found, on, &restart.program),
            Action::RestartMember(restart) => {
                restart_program(found, on, ETCD);
                if restart.restarts_apiserver() {
                    restart_program(found, on, APISERVER);
                }
            }
            _ => {}
        }
    }
}

impl CommandFacts for Issuance {
    fn follow(&mut self, step: &Step, _: &mut Inventory) {
        match &step.action {
            Action::MakeCa(_) => {
                self.ca = CaState::Ready;
                self.has_ca_certificate = true;
            }
            Action::MakeLeaves(make) => make_leaves(self, make),
            Action::InstallCa(install) => install_ca(self, install),
            _ => {}
        }
    }
}

fn make_leaves(issuance: &mut Issuance, make: &MakeLeaves) {
    for node in &mut issuance.nodes {
        for leaf in &mut node.leaves {
            let mut issued = make.leaves.iter();
            if issued.any(|new| new.on == node.on && new.cert_path == leaf.paths.cert) {
                leaf.state = PairState::Valid;
            }
        }
    }
}

fn install_ca(issuance: &mut Issuance, install: &InstallCa) {
    for node in &mut issuance.nodes {
        if install.targets.iter().any(|target| target.on == node.on) {
            node.has_ca = Ok(true);
        }
    }
}

pub(super) fn add_leaves(setup: &mut NodeSetup, make: &MakeLeaves) {
    for leaf in &make.leaves {
        add_file(setup, &leaf.on, &leaf.cert_path);
        add_file(setup, &leaf.on, &leaf.key_path);
        set_names(setup, leaf);
    }
}

pub(super) fn add_ca(setup: &mut NodeSetup, install: &InstallCa) {
    for target in &install.targets {
        add_file(setup, &target.on, &target.path);
    }
}

fn store_ca(inventory: &mut Inventory, facts: &mut RotationFacts, store: &StoreCa) {
    let Some(state) = &mut facts.etcd_ca else {
        return;
    };
    match store.part {
        StorePart::Begin => {
            state.begin = None;
            inventory.rotation = Fact::Known(store.path.display().to_string());
        }
        StorePart::Share { .. } => state.share = None,
        StorePart::Install { .. } => {
            let authorities = &mut facts.certificates.authorities;
            authorities.retain(|authority| !authority.is_subject_of(&state.old));
            authorities.push(state.authority.clone());
        }
        StorePart::End => {
            inventory.rotation = Fact::Absent;
            facts.etcd_ca = None;
        }
    }
}

/// A stage counts as done with the record of the last master.
fn record_rotation(facts: &mut KeyFacts, node: Option<&NodeName>, record: &RecordRotation) {
    let Some((rotation, node)) = facts.rotation.as_mut().zip(node) else {
        return;
    };
    match &record.part {
        RecordPart::Begin { .. } => drop(rotation.holders.insert(node.clone())),
        RecordPart::Done(stage) if facts.masters.last().is_some_and(|last| last.name == *node) => {
            rotation.record.done = Some(*stage);
        }
        RecordPart::Done(_) => {}
        RecordPart::End => {
            rotation.holders.remove(node);
            if rotation.holders.is_empty() {
                facts.rotation = None;
            }
        }
    }
}

fn copy_record(facts: &mut KeyFacts, node: Option<&NodeName>, copy: &CopyFromMaster) {
    let rotation = facts.rotation.as_mut();
    if let Some(rotation) = rotation.filter(|_| {
        copy.paths
            .iter()
            .any(|path| path.ends_with(RotationRecord::FILE_NAME))
    }) {
        rotation.holders.extend(node.cloned());
    }
}

/// No plan depends on the contents of the files with the other keys.
fn install_key(
    found: &mut CertificateUse,
    facts: &KeyFacts,
    node: Option<&NodeName>,
    install: &InstallKey,
) {
    let rotation = facts.rotation.as_ref();
    let ca = rotation.and_then(|rotation| rotation.authorities.get(&install.key));
    let (Some(ca), RotationStage::Retire) = (ca, install.stage) else {
        return;
    };
    let usual = install.directory.join(format!("{}.crt", install.key));
    let path = install.moved.place_of(usual);
    let files = found
        .stored
        .files
        .iter_mut()
        .filter(|file| Some(&file.node) == node && file.path == path);
    files
        .flat_map(|file| &mut file.chains)
        .for_each(|bundle| replace_ca(bundle, &ca.old, &ca.new));
}

fn replace_files(
    found: &mut CertificateUse,
    node: Option<&NodeName>,
    replace: &ReplaceCertificates,
) {
    let Some(node) = node else {
        return;
    };
    // A step from a receipt has lost its certificates.
    let edits = replace.edits.get().into_iter().flatten();
    for (path, [_, new]) in replace.paths.iter().zip(edits) {
        let mut files = found.stored.files.iter_mut();
        let Some(file) = files.find(|file| file.node == *node && file.path == *path) else {
            continue;
        };
        file.chains.clone_from(new);
        for reader in &file.readers {
            if let Some(program) = found.programs.get_mut(&(node.clone(), *reader)) {
                program.has_outdated_ca |= file.certificates().any(CertificateFacts::is_ca);
                program.has_outdated_leaf |= !file.certificates().all(CertificateFacts::is_ca);
            }
        }
    }
}

fn restart_program(found: &mut CertificateUse, node: Option<&NodeName>, name: &str) {
    let Some(node) = node else {
        return;
    };
    for ((on, own_name), program) in &mut found.programs {
        if on == node && *own_name == name {
            let (pid, started) = program.processes.first().copied().unwrap_or_default();
            program.processes = vec![(pid.wrapping_add(1), started.wrapping_add(1))];
            program.age = 0;
            program.has_outdated_ca = false;
            program.has_outdated_leaf = false;
        }
    }
}

/// Gives a server's certificate the names of its successor.
fn set_names(setup: &mut NodeSetup, leaf: &LeafIssue) {
    let all = setup.certificates.known_mut().into_iter().flatten();
    let replaced =
        all.filter(|found| found.node.as_str() == leaf.on && found.cert_path == leaf.cert_path);
    for (certificate, _) in replaced.flat_map(|found| &mut found.found) {
        let names = &mut certificate.extensions.names;
        names.ip = leaf
            .names
            .iter()
            .filter_map(|name| name.parse().ok())
            .collect();
        names.dns = leaf
            .names
            .iter()
            .filter(|name| name.parse::<IpAddr>().is_err())
            .cloned()
            .collect();
    }
}
