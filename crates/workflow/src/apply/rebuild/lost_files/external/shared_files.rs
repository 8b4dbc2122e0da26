//! Finds the CAs, revocation lists and keys that a member lacks: on another member, or else in the
//! backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
use etcdha_model::{NodeName, counted};
use etcdha_pki::{RevocationList, key_beside};
use etcdha_plan::{Action, CopyFromMaster, FileToPut, PutFiles};

use super::super::not_available;
use super::members::Member;
use crate::apply::rebuild::files::to_put;
use crate::hosts::ca_location::{ca_files, on_node, rotation_files};
use crate::hosts::lost_files::LostMemberFiles;
use crate::snapshot::files::OpenedFiles;
use crate::{Cluster, ObserveError};

/// The files that a member gets, by their source.
#[derive(Default)]
pub(super) struct SharedFiles {
    from_members: BTreeMap<NodeName, Vec<PathBuf>>,
    from_backup: Vec<FileToPut>,
}

/// The places in which one member's files are looked for.
pub(super) struct FileSources<'a> {
    pub(super) spec: &'a Cluster,
    pub(super) member: &'a Member,
    pub(super) all: &'a [Member],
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
    ) -> Result<SharedFiles, ObserveError> {
        let mut found = SharedFiles::default();
        let lost = LostMemberFiles::find(&self.member.node, setup)?;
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
                let (name, what) = (&self.member.spec.name, path.display().to_string());
                return Err(not_available(name, &what, self.backup.is_some()).into());
            }
        }
        self.add_signing_ca(&mut found)?;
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

    fn holder_of(&self, setup: &EtcdSetup, path: &Path) -> Result<Option<&NodeName>, FileError> {
        let is_list = setup.revocation_lists().any(|list| list == path);
        for peer in self.all.iter().filter(|it| it.has_database) {
            let is_usable = if is_list {
                peer.node
                    .read(path)?
                    .is_some_and(|list| RevocationList::is_whole(&list))
            } else {
                stat::has_content(peer.node.path(path))?
            };
            if is_usable {
                return Ok(Some(&peer.spec.name));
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
    ) -> Result<bool, FileError> {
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
    fn add_signing_ca(&self, found: &mut SharedFiles) -> Result<(), FileError> {
        let (named, in_use) = (rotation_files(self.spec), ca_files(&self.spec.pki));
        let saved = self.backup.and_then(OpenedFiles::etcd_ca);
        for (named, in_use, saved, mode) in [
            (named.cert, in_use.cert, saved.map(|[cert, _]| cert), 0o644),
            (named.key, in_use.key, saved.map(|[_, key]| key), 0o600),
        ] {
            let Some((holder, path)) = on_node(self.spec, &named) else {
                continue;
            };
            if holder != self.member.spec.name
                || found.paths().contains(&path)
                || stat::has_content(self.member.node.path(&path))?
            {
                continue;
            }
            match on_node(self.spec, &in_use) {
                Some((other, copy)) if other != holder && copy == path => found.copy(&other, &path),
                _ => found
                    .from_backup
                    .extend(saved.map(|it| to_put(&path, mode, it))),
            }
        }
        Ok(())
    }
}
