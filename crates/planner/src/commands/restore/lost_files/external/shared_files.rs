//! Finds the CAs, revocation lists and keys that a member lacks: on another member, or else in the
//! backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::repairing::Repairing;
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_model::{NodeName, Refusal, counted};
use etcdha_pki::key_beside;
use etcdha_steps::{Action, CopyFromMaster, FileToPut, PutFiles};

use crate::commands::restore::disk::{Disk, to_put};
use crate::commands::restore::lost_files::not_available;

/// The files that a member gets, by their source.
#[derive(Default)]
pub(super) struct SharedFiles {
    from_members: BTreeMap<NodeName, Vec<PathBuf>>,
    from_backup: Vec<FileToPut>,
}

/// The places in which one member's files are looked for.
pub(super) struct FileSources<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) facts: &'a Repairing,
    pub(super) member: &'a NodeName,
    pub(super) backup: Option<&'a OpenedFiles>,
}

impl SharedFiles {
    pub(super) fn paths(&self) -> BTreeSet<PathBuf> {
        let saved = self.from_backup.iter().map(|file| &file.path);
        self.from_members
            .values()
            .flatten()
            .chain(saved)
            .cloned()
            .collect()
    }

    pub(super) fn uses_backup(&self) -> bool {
        !self.from_backup.is_empty()
    }

    pub(super) fn actions(&self) -> Vec<Action> {
        let copies = self.from_members.iter().map(|(from, paths)| {
            Action::CopyFromMaster(CopyFromMaster {
                from: from.clone(),
                paths: paths.clone(),
                directories: Vec::new(),
            })
        });
        let what = format!("{} of the backup", counted(self.from_backup.len(), "file"));
        let put = Action::PutFiles(PutFiles::new(what, self.from_backup.clone()));
        copies.chain(self.uses_backup().then_some(put)).collect()
    }

    fn copy(&mut self, from: &NodeName, path: &Path) {
        self.from_members
            .entry(from.clone())
            .or_default()
            .push(path.to_owned());
    }
}

impl FileSources<'_> {
    /// `may_get_peer_key` is false once another member has been given the key of the CA for peers.
    pub(super) fn find(
        &self,
        setup: &EtcdSetup,
        may_get_peer_key: bool,
    ) -> Result<SharedFiles, Refusal> {
        let mut found = SharedFiles::default();
        let disk = Disk::of(self.inventory, self.member)?;
        let lost = NamedMemberFiles::of(setup).lost(|path| disk.presence(path))?;
        let issued = &lost.issued;
        let mut shared = setup.shared_files();
        shared.extend(
            setup
                .ca()
                .into_iter()
                .chain(setup.separate_peer_ca())
                .map(Path::to_owned),
        );
        for path in &lost.all() {
            let is_found = shared.contains(path) && self.add(&mut found, setup, path)?;
            // The certificate of the CA that signs comes with the member's own ones.
            let is_issued = issued.contains(path) && setup.separate_peer_ca() != Some(path);
            if !is_found && !is_issued {
                let what = path.display().to_string();
                return Err(not_available(self.member, &what, self.backup.is_some()));
            }
        }
        self.add_signing_ca(&mut found, &disk)?;
        if let Some(key) = setup.separate_peer_ca().map(key_beside)
            && let Some(saved) = self.backup.and_then(OpenedFiles::peer_ca_key)
            && may_get_peer_key
            && !issued.is_empty()
            && self.holder_of(setup, &key)?.is_none()
        {
            found.from_backup.push(to_put(&key, 0o600, saved));
        }
        Ok(found)
    }

    fn holder_of(&self, setup: &EtcdSetup, path: &Path) -> Result<Option<&NodeName>, Refusal> {
        let is_list = setup.revocation_lists().any(|list| list == path);
        for (name, peer) in &self.facts.members {
            let is_usable = if is_list {
                peer.whole_lists.contains(path)
            } else {
                Disk::of(self.inventory, name)?.has_content(path)?
            };
            if is_usable {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Returns false if no source has the file.
    fn add(
        &self,
        found: &mut SharedFiles,
        setup: &EtcdSetup,
        path: &Path,
    ) -> Result<bool, Refusal> {
        if let Some(holder) = self.holder_of(setup, path)? {
            found.copy(holder, path);
            return Ok(true);
        }
        let saved = self.backup.and_then(|it| it.of_member(path));
        found
            .from_backup
            .extend(saved.map(|it| to_put(path, it.mode, it.contents)));
        Ok(saved.is_some())
    }

    /// Adds the files that `pki.ca` names on this host, as far as they can be had.
    fn add_signing_ca(&self, found: &mut SharedFiles, disk: &Disk<'_>) -> Result<(), Refusal> {
        let saved = self.backup.and_then(OpenedFiles::etcd_ca);
        for (index, mode) in [0o644, 0o600].into_iter().enumerate() {
            let Some((holder, path)) = &self.facts.named_ca[index].on_node else {
                continue;
            };
            if holder != self.member || found.paths().contains(path) || disk.has_content(path)? {
                continue;
            }
            match &self.facts.ca_in_use[index].on_node {
                Some((other, copy)) if other != holder && copy == path => found.copy(other, path),
                _ => found
                    .from_backup
                    .extend(saved.map(|pair| to_put(path, mode, pair[index]))),
            }
        }
        Ok(())
    }
}
