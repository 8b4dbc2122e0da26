//! The effect of steps on the files and processes that a repair or a rebuild has asked about.

use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::host_files::{FileFacts, HostFiles, Presence};
use etcdha_model::{Sha256, hex};
use etcdha_steps::{CopyFromMaster, KubeadmWrite, PutFiles, Target};

fn disk<'a>(inventory: &'a mut Inventory, on: &Target) -> Option<&'a mut HostFiles> {
    if *on == Target::Operator {
        return inventory.operator.files.known_mut();
    }
    inventory
        .host_mut(&on.node()?.parse().ok()?)?
        .files
        .known_mut()
}

fn set(inventory: &mut Inventory, on: &Target, path: &Path, file: FileFacts) {
    if let Some(disk) = disk(inventory, on) {
        disk.files.insert(path.to_owned(), file);
    }
}

pub(super) fn write(inventory: &mut Inventory, on: &Target, path: &Path, contents: &[u8]) {
    let file = FileFacts {
        presence: if contents.is_empty() {
            Presence::EmptyFile
        } else {
            Presence::FileWithContent
        },
        sha256: Some(hex(&Sha256::digest(contents))),
        ..FileFacts::default()
    };
    set(inventory, on, path, file);
}

/// Gives a host a file whose contents are not known in advance, such as a new key.
fn make(inventory: &mut Inventory, on: &Target, path: &Path) {
    let file = FileFacts {
        presence: Presence::FileWithContent,
        ..FileFacts::default()
    };
    set(inventory, on, path, file);
}

pub(super) fn remove(inventory: &mut Inventory, on: &Target, path: &Path) {
    set(inventory, on, path, FileFacts::default());
}

pub(super) fn put(inventory: &mut Inventory, on: &Target, put: &PutFiles) {
    for file in put.files() {
        write(inventory, on, &file.path, &file.contents);
    }
}

pub(super) fn copy(inventory: &mut Inventory, on: &Target, copy: &CopyFromMaster) {
    for path in &copy.paths {
        let source = disk(inventory, &(&copy.from).into());
        match source.and_then(|source| source.files.get(path).cloned()) {
            Some(file) => set(inventory, on, path, file),
            None => make(inventory, on, path),
        }
    }
}

pub(super) fn write_by_kubeadm(inventory: &mut Inventory, on: &Target, write: &KubeadmWrite) {
    for path in std::iter::once(&write.path).chain(&write.key) {
        make(inventory, on, path);
    }
}
