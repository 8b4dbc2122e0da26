//! The files of a host's etcd: what starts it, its certificates and its data.

use std::path::Path;
use std::time::Duration;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::{find_service, log_segments};
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::backup_files::ETCD_MANIFEST;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile, Sharing};
use etcdha_manifest::lint::{Severity, lint_service};

use super::Listing;
use crate::certs::paths::reader_of;
use crate::collect::health::{Subject, contents};
use crate::hosts::etcd_service;

const ETCD: &str = "etcd";

/// A defragmentation replaces the database, and etcd opens the new one within this time.
const REOPEN_DELAY: Duration = Duration::from_millis(700);

/// What is wrong with the data of a running member.
#[derive(Default)]
struct DataDamage {
    of_database: Option<Damage>,
    of_log: Option<Damage>,
}

impl Listing<'_> {
    pub(super) fn add_member(&mut self) -> Result<(), FileError> {
        let Subject {
            spec,
            member,
            node,
            setup,
            ..
        } = self.subject;
        let name = &member.name;
        let log = setup.as_ref().map_or_else(
            || spec.data_dir(name).join("member/wal"),
            |it| it.log_dir(spec, name),
        );
        // A host without data may have yet to join, and then needs none of these files.
        let is_member = setup.is_some() || self.exists(&log)?;
        if !is_member {
            return Ok(());
        }
        if setup
            .as_ref()
            .map_or(spec.is_static_pod(member), |it| it.unit.is_none())
        {
            let path = setup
                .as_ref()
                .map_or(Path::new(ETCD_MANIFEST), |it| &it.path);
            self.add_text(
                NeededFile::new(path, ETCD, FileKind::Manifest),
                contents::of_manifest,
            )?;
        } else if self.subject.has_systemd {
            self.add_etcd_service()?;
        }
        let is_sound = self
            .files
            .iter()
            .all(|file| file.program != ETCD || file.damage.is_none());
        let Some(setup) = setup.as_ref().filter(|_| is_sound) else {
            return Ok(());
        };
        for file in self.needed.list.read_by(ETCD) {
            if file.usage.sharing != Sharing::Same {
                self.add_needed(file)?;
                continue;
            }
            // A revocation list is binary, so only its presence is checked.
            let damage = (!stat::has_content(node.path(&file.path))?).then_some(Damage::Missing);
            self.files.push(NeededFile {
                damage,
                kind: FileKind::Authority,
                ..file.clone()
            });
        }
        if let Some(address) = setup
            .peer_addresses()
            .first()
            .filter(|_| setup.unit.is_none())
        {
            self.check_address(&setup.path, *address, setup.file("peer-cert-file"))?;
        }
        self.add_data(setup)?;
        self.check_access(setup)
    }

    fn add_etcd_service(&mut self) -> Result<(), FileError> {
        let Subject { spec, node, .. } = self.subject;
        let file = |path: &Path| NeededFile::new(path, ETCD, FileKind::OwnSettings);
        let unit = &spec.etcd.service.unit;
        let (Some(service), Some(found)) =
            (find_service(node, unit)?, etcd_service::find(node, unit)?)
        else {
            // Its operator may start etcd without any unit.
            return if spec.etcd.service.manage {
                self.add_text(file(unit), |_| None)
            } else {
                Ok(())
            };
        };
        self.add_service(&service, ETCD, &FileKind::OwnSettings)?;
        let is_wrong = || {
            let has_error = |found: Vec<etcdha_manifest::lint::Finding>| {
                // These two are about a member without TLS, which works.
                let mut errors = found.iter().filter(|it| it.severity == Severity::Error);
                errors.any(|it| !["M020", "M021", "M024", "M025"].contains(&it.rule.id()))
            };
            !found.is_configured() || lint_service(&found.etcd).map_or(true, has_error)
        };
        let is_cut =
            |bytes: &[u8]| (!bytes.ends_with(b"\n") && is_wrong()).then_some(Damage::CutShort);
        if let Some(path) = found.etcd.config_path() {
            self.add_text(file(&path), is_cut)?;
        }
        for part in &service.service.files {
            if let Some(file) = self
                .files
                .iter_mut()
                .find(|file| file.path == part.path && file.damage.is_none())
            {
                file.damage = is_cut(part.text.as_bytes());
            }
        }
        Ok(())
    }

    /// A member that runs keeps working on files that were deleted or replaced, until it restarts.
    fn add_data(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        let Subject {
            spec, member, node, ..
        } = self.subject;
        let database = setup.database(spec, &member.name);
        let log = setup.log_dir(spec, &member.name);
        let examine = || -> Result<DataDamage, FileError> {
            let process = crate::hosts::etcd_setup::find_process(setup, node)?;
            // A new process has yet to open its files.
            let has_started =
                process.is_some_and(|(it, _)| it.age_seconds.is_some_and(|age| age >= 5));
            if !has_started || setup.file("data-dir").is_none() {
                return Ok(DataDamage::default());
            }
            let stored = node.stored_cluster(&database)?;
            let of_database = if !stat::exists(node.path(&database))? {
                Some(Damage::Missing)
            } else if !files::is_locked(node.path(&database))? {
                Some(Damage::NotInUse)
            } else {
                stored
                    .is_none()
                    .then(|| Damage::Invalid("it is no database".to_owned()))
            };
            let members = stored
                .filter(|_| of_database.is_none())
                .map(|it| it.members)
                .unwrap_or_default();
            let of_log = match node.log_identity(&log)? {
                None if stat::exists(node.path(&log))? => {
                    Some(Damage::Invalid("it has no log that can be read".to_owned()))
                }
                None => Some(Damage::Missing),
                Some((id, _)) => (!members.is_empty() && members.iter().all(|it| it.id != id.0))
                    .then_some(Damage::OfAnotherCluster),
            };
            Ok(DataDamage {
                of_database,
                of_log,
            })
        };
        let mut found = examine()?;
        if found.of_database.is_some() || found.of_log.is_some() {
            std::thread::sleep(REOPEN_DELAY);
            node.host.forget_answers();
            found = examine()?;
        }
        let mut segments = Vec::new();
        if setup.unit.is_some() {
            segments = log_segments(node.path(&log))?;
        }
        let segments = segments.iter().map(|name| (log.join(name), None));
        let examined = [
            (database.clone(), found.of_database),
            (log.clone(), found.of_log),
        ];
        for (path, damage) in examined.into_iter().chain(segments) {
            self.files.push(NeededFile {
                damage,
                ..NeededFile::new(path, ETCD, FileKind::Data)
            });
        }
        Ok(())
    }

    /// Marks the files that the user of etcd's service can't read. systemd reads the unit for it.
    fn check_access(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        let node = &self.subject.node;
        let Some(service) = &setup.service else {
            return Ok(());
        };
        let Some(user) = service.service.user.as_deref() else {
            return Ok(());
        };
        let Some((account, reader)) = reader_of(node, user)? else {
            return Ok(());
        };
        let config = service.config_path();
        for file in self
            .files
            .iter_mut()
            .filter(|file| file.program == ETCD && file.damage.is_none())
        {
            if file.kind == FileKind::OwnSettings && config.as_ref() != Some(&file.path) {
                continue;
            }
            if let Some(blocker) = reader.blocker(&node.host, &file.path)? {
                let is_it = |path: &&Path| node.path(path).shown() == blocker.path;
                let blocker = file.path.ancestors().find(is_it).unwrap_or(&file.path);
                file.damage = Some(Damage::closed(user, account, blocker.to_owned()));
            }
        }
        Ok(())
    }
}
