//! The files of the services that etcdha installs: the front end and the backup jobs.
//!
//! The link that enables a unit shows that it should be there. A link without any of its files is what
//! is left of a removal by hand.

use std::path::Path;

use etcdha_formats::snapshot::saved_files::SavedFiles;
use etcdha_host::files::FileError;
use etcdha_host::node::find_service;
use etcdha_host::stat;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile, Trust};
use etcdha_inventory::programs::{BACKUP_JOB, FRONT_END};
use etcdha_manifest::kubeadm::component::flag_values;
use etcdha_model::{Frontend, file_text};
use etcdha_planner::commands::schedule::{FOLLOWER, SERVICE, TIMER, follower_link, timer_link};
use etcdha_planner::frontend_files::{CONFIG_DIR, config_path, unit_path};

use super::Listing;
use crate::collect::health::contents;

const UNITS: &str = "/etc/systemd/system";

impl Listing<'_> {
    pub(super) fn add_front_end(&mut self) -> Result<(), FileError> {
        let unit = format!("{FRONT_END}.service");
        let link = Path::new(UNITS).join("multi-user.target.wants").join(&unit);
        if !self.has_link(&link)? || !(self.exists(unit_path())? || self.exists(config_path())?) {
            return Ok(());
        }
        self.add_own_unit(&unit, FRONT_END, "WantedBy=")?;
        let masters = self.subject.spec.control_planes().count();
        let ca = Path::new(CONFIG_DIR).join("ca.crt");
        let mut names_ca = false;
        self.add_text(
            NeededFile::new(config_path(), FRONT_END, FileKind::OwnSettings),
            |bytes| {
                names_ca = file_text(bytes).contains(&*ca.to_string_lossy());
                of_front_end(bytes, masters)
            },
        )?;
        if names_ca {
            let file = NeededFile::new(ca, FRONT_END, FileKind::Authority);
            self.add_keys(file, Some(Trust::Kubernetes))?;
        }
        Ok(())
    }

    pub(super) fn add_backup_jobs(&mut self) -> Result<(), FileError> {
        let units = Path::new(UNITS);
        if !self.has_link(&timer_link())?
            || !(self.exists(units.join(TIMER))? || self.exists(units.join(SERVICE))?)
        {
            return Ok(());
        }
        self.add_own_unit(TIMER, BACKUP_JOB, "WantedBy=")?;
        let command = self.add_own_unit(SERVICE, BACKUP_JOB, "ExecStart=")?;
        if self.has_link(&follower_link())? {
            self.add_own_unit(FOLLOWER, BACKUP_JOB, "WantedBy=")?;
        }
        let flags = flag_values(command.iter().map(String::as_str));
        let named = |flag: &str| flags.get(flag)?.last().map(Path::new);
        if let Some((certificate, key)) = named("cert").zip(named("key")) {
            let file = |path, kind| NeededFile::new(path, BACKUP_JOB, kind);
            self.add_keys(file(certificate, FileKind::Certificate), Some(Trust::Etcd))?;
            self.add_keys(
                file(key, FileKind::PrivateKey(certificate.to_owned())),
                None,
            )?;
        }
        for path in ["s3-ca", "s3-credentials"].into_iter().filter_map(named) {
            self.add_text(
                NeededFile::new(path, BACKUP_JOB, FileKind::OwnSettings),
                |_| None,
            )?;
        }
        if let Some(path) = named("carried-files") {
            self.add_text(
                NeededFile::new(path, BACKUP_JOB, FileKind::Archive),
                |bytes| {
                    let is_blank = bytes.iter().all(|byte| *byte == 0);
                    SavedFiles::parse(bytes).err().map(|_| {
                        if is_blank {
                            Damage::Zeros
                        } else {
                            Damage::CutShort
                        }
                    })
                },
            )?;
        }
        Ok(())
    }

    fn has_link(&self, path: &Path) -> Result<bool, FileError> {
        Ok(stat::link_at(self.subject.node.path(path))?.is_some())
    }

    /// Adds a unit that has the setting `needed` if it is whole, and its program. Returns its command,
    /// unless it is damaged.
    fn add_own_unit(
        &mut self,
        unit: &str,
        program: &str,
        needed: &str,
    ) -> Result<Vec<String>, FileError> {
        let found = find_service(&self.subject.node, Path::new(unit))?;
        let path = found
            .as_ref()
            .map_or_else(|| Path::new(UNITS).join(unit), |it| it.path.clone());
        let mut is_whole = false;
        self.add_text(
            NeededFile::new(path, program, FileKind::OwnSettings),
            |bytes| {
                is_whole = bytes.ends_with(b"\n") && file_text(bytes).contains(needed);
                (!is_whole).then_some(Damage::CutShort)
            },
        )?;
        let command = found
            .filter(|_| is_whole)
            .map(|it| it.service.command())
            .unwrap_or_default();
        if let Some(path) = command.first() {
            self.add_program(Path::new(path), program)?;
        }
        Ok(command)
    }
}

/// A file that is cut within its list of servers may still be valid.
fn of_front_end(bytes: &[u8], masters: usize) -> Option<Damage> {
    let parsed = Frontend::parse(&file_text(bytes)).ok();
    let Some(parsed) = parsed else {
        return Some(contents::unusable(bytes, "it is no valid front end file"));
    };
    let has_all = parsed
        .frontend
        .services
        .values()
        .any(|it| it.servers.len() >= masters);
    (!has_all && !bytes.ends_with(b"\n")).then_some(Damage::CutShort)
}
