//! The effect of steps on certificates, and on the programs that read them.

use etcdha_inventory::issuance::CaState;
use etcdha_inventory::{Fact, Inventory, PairState};
use etcdha_model::NodeName;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::{InstallCa, MakeLeaves, ReplaceCertificates, StoreCa, StorePart};

pub(super) fn make_ca(inventory: &mut Inventory) {
    if let Some(issuance) = inventory.issuance.known_mut() {
        issuance.ca = CaState::Ready;
        issuance.has_ca_certificate = true;
    }
}

pub(super) fn make_leaves(inventory: &mut Inventory, make: &MakeLeaves) {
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
