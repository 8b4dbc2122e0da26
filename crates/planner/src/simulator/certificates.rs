//! The effect of steps on certificates, and on the programs that read them.

use std::net::IpAddr;

use etcdha_inventory::issuance::CaState;
use etcdha_inventory::{Fact, Inventory, PairState};
use etcdha_model::NodeName;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::certificate_file::replace_ca;
use etcdha_steps::key_rotation::{RotationRecord, RotationStage};
use etcdha_steps::{
    CopyFromMaster, InstallCa, InstallKey, LeafIssue, MakeLeaves, RecordPart, RecordRotation,
    ReplaceCertificates, StoreCa, StorePart,
};

use super::services::add_file;

pub(super) fn make_ca(inventory: &mut Inventory) {
    if let Some(issuance) = inventory.issuance.known_mut() {
        issuance.ca = CaState::Ready;
        issuance.has_ca_certificate = true;
    }
}

pub(super) fn make_leaves(inventory: &mut Inventory, make: &MakeLeaves) {
    for leaf in &make.leaves {
        add_file(&mut inventory.node_setup, &leaf.on, &leaf.cert_path);
        add_file(&mut inventory.node_setup, &leaf.on, &leaf.key_path);
        set_names(inventory, leaf);
    }
    for node in inventory
        .issuance
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.nodes)
    {
        for leaf in &mut node.leaves {
            let mut issued = make.leaves.iter();
            if issued.any(|new| new.on == node.on && new.cert_path == leaf.paths.cert) {
                leaf.state = PairState::Valid;
            }
        }
    }
}

pub(super) fn install_ca(inventory: &mut Inventory, install: &InstallCa) {
    for target in &install.targets {
        add_file(&mut inventory.node_setup, &target.on, &target.path);
    }
    for node in inventory
        .issuance
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.nodes)
    {
        if install.targets.iter().any(|target| target.on == node.on) {
            node.has_ca = Ok(true);
        }
    }
}

pub(super) fn store_ca(inventory: &mut Inventory, store: &StoreCa) {
    let Some(state) = inventory.rotation_state.known_mut() else {
        return;
    };
    match store.part {
        StorePart::Begin => {
            state.begin = None;
            inventory.rotation = Fact::Known(store.path.display().to_string());
        }
        StorePart::Install { .. } => {
            if let Some(found) = inventory.certificate_use.known_mut() {
                found
                    .authorities
                    .retain(|authority| !authority.is_subject_of(&state.old));
                found.authorities.push(state.authority.clone());
            }
        }
        StorePart::End => {
            inventory.rotation = Fact::Absent;
            inventory.rotation_state = Fact::NotCollected;
        }
    }
}

/// A stage counts as done with the record of the last master.
pub(super) fn record_rotation(
    inventory: &mut Inventory,
    node: Option<&NodeName>,
    record: &RecordRotation,
) {
    let Some((facts, node)) = inventory.keys.known_mut().zip(node) else {
        return;
    };
    let Some(rotation) = &mut facts.rotation else {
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

pub(super) fn copy_record(
    inventory: &mut Inventory,
    node: Option<&NodeName>,
    copy: &CopyFromMaster,
) {
    let rotation = inventory
        .keys
        .known_mut()
        .and_then(|facts| facts.rotation.as_mut());
    if let Some(rotation) = rotation.filter(|_| {
        copy.paths
            .iter()
            .any(|path| path.ends_with(RotationRecord::FILE_NAME))
    }) {
        rotation.holders.extend(node.cloned());
    }
}

/// No plan depends on the contents of the files with the other keys.
pub(super) fn install_key(
    inventory: &mut Inventory,
    node: Option<&NodeName>,
    install: &InstallKey,
) {
    let rotation = inventory
        .keys
        .known()
        .and_then(|facts| facts.rotation.as_ref());
    let ca = rotation.and_then(|rotation| rotation.authorities.get(&install.key));
    let (Some(ca), Some(found), RotationStage::Retire) =
        (ca, inventory.certificate_use.known_mut(), install.stage)
    else {
        return;
    };
    let path = install.directory.join(format!("{}.crt", install.key));
    let files = found
        .stored
        .files
        .iter_mut()
        .filter(|file| Some(&file.node) == node && file.path == path);
    files
        .flat_map(|file| &mut file.chains)
        .for_each(|bundle| replace_ca(bundle, &ca.old, &ca.new));
}

pub(super) fn replace_files(
    inventory: &mut Inventory,
    node: Option<&NodeName>,
    replace: &ReplaceCertificates,
) {
    let Some((found, node)) = inventory.certificate_use.known_mut().zip(node) else {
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

pub(super) fn restart_program(inventory: &mut Inventory, node: Option<&NodeName>, name: &str) {
    let Some((found, node)) = inventory.certificate_use.known_mut().zip(node) else {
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
fn set_names(inventory: &mut Inventory, leaf: &LeafIssue) {
    let all = inventory
        .node_setup
        .certificates
        .known_mut()
        .into_iter()
        .flatten();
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
