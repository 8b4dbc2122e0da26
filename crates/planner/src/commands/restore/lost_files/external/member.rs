//! Plans the repair of one member of an external etcd.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::repairing::MemberWithData;
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::host::Account;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, MemberId, MemberSpec, Refusal, RefusalId};
use etcdha_pki::key_beside;
use etcdha_steps::{Action, EnableUnit, PutFiles, RestartProgram, Starter, Step, WaitRestarted};

use super::shared_files::SharedFiles;
use crate::commands::restore::disk::{Disk, to_put, write_manifest};
use crate::commands::restore::lost_files::still_lacks;
use crate::guards::known::{require, require_host};
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::loss::lost_files::{ExternalMember, is_kubelets};
use crate::member_files::chown_files;

pub(super) struct MemberRepair {
    pub(super) member: MemberSpec,
    pub(super) id: MemberId,
    pub(super) is_voter: bool,
    /// The user of its service.
    pub(super) account: Option<Account>,
    pub(super) setup: EtcdSetup,
    pub(super) start_files: Vec<ServiceFile>,
    pub(super) shared: SharedFiles,
    /// Its own certificates and keys that are lost.
    pub(super) to_issue: BTreeSet<PathBuf>,
    pub(super) process: Process,
    pub(super) is_continued: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Process {
    Stopped,
    /// It still sees a directory that was deleted. These are its ID and its start time.
    Outdated((u32, u64)),
    Runs,
}

impl Process {
    /// Refuses if new files would start the member on other data than it runs on, which may be an
    /// outdated copy.
    pub(super) fn of(
        host: &ExternalMember,
        facts: &MemberWithData,
        setup: &EtcdSetup,
    ) -> Result<Self, Refusal> {
        let Some(process) = &facts.process else {
            return Ok(Self::Stopped);
        };
        if let Some((used, named)) = process.data_dir.as_ref().zip(setup.value("data-dir"))
            && host.setup.is_none()
            && Path::new(used) != Path::new(named)
        {
            let name = &host.member.name;
            let what =
                format!("etcd on {name} runs on {used}, and its new files would name {named}");
            let fix = "correct its dataDir in the cluster file";
            return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix));
        }
        Ok(if process.deleted_mounts.iter().all(|it| is_kubelets(it)) {
            Self::Runs
        } else {
            Self::Outdated((process.pid, process.started))
        })
    }
}

impl MemberRepair {
    pub(super) fn lost(&self) -> BTreeSet<PathBuf> {
        let start_files = self.start_files.iter().map(|file| &file.path);
        start_files
            .chain(&self.to_issue)
            .cloned()
            .chain(self.shared.paths())
            .collect()
    }

    pub(super) fn gets_peer_key(&self) -> bool {
        let key = self.setup.separate_peer_ca().map(key_beside);
        key.is_some_and(|key| self.shared.paths().contains(&key))
    }

    /// The manifest or unit comes before the certificates, because it says which CA signs for peers.
    pub(super) fn shared_files(&self, disk: &Disk<'_>) -> Result<Vec<Action>, Refusal> {
        let mut actions = disk.remove_empty(&self.lost())?;
        actions.extend(self.shared.actions());
        for file in &self.start_files {
            let path = file.path.display().to_string();
            actions.push(if self.setup.unit.is_none() {
                write_manifest(&path, file.text.to_string())
            } else {
                let file = to_put(&file.path, file.mode, file.text.as_bytes());
                Action::PutFiles(PutFiles::new(path, vec![file]))
            });
        }
        Ok(actions)
    }

    /// Lets a service read its files, and enables a unit that was lost.
    pub(super) fn own_files(&self, spec: &ClusterSpec) -> Vec<Action> {
        let Some((unit, service)) = self.setup.unit.clone().zip(self.setup.service.as_ref()) else {
            return Vec::new();
        };
        let config = service.config.iter().filter(|file| file.mode & 0o004 == 0);
        let more = config
            .map(|file| file.path.clone())
            .chain(self.setup.shared_files());
        let chown = self
            .account
            .and_then(|it| chown_files(spec, &self.member, it, more.collect()));
        let mut actions = Vec::from_iter(chown);
        if self.is_continued || !self.start_files.is_empty() {
            actions.push(Action::EnableUnit(EnableUnit {
                unit,
                enable: true,
                start: false,
                is_in_use: true,
            }));
        }
        actions
    }

    /// Checks the member's files as they are now, because they may have changed since the plan was
    /// made.
    pub(super) fn ensure_startable(
        &self,
        spec: &ClusterSpec,
        inventory: &Inventory,
    ) -> Result<(), Refusal> {
        let name = &self.member.name;
        let host = require_host(inventory, name)?;
        let setup = require(&host.setup, format_args!("the setup of etcd on {name}"))?;
        let setup = setup.ok_or_else(|| still_lacks(name, &self.setup.path))?;
        ensure_restart_keeps_members(name, setup, &FlagChanges::new())?;
        let owner = require(&host.log_owner, format_args!("the log of {name}"))?;
        if owner.is_none_or(|(id, _)| *id != self.id) {
            let log = setup.log_dir(spec, name);
            let what = format!(
                "the files of {name} name {}, which is not its log",
                log.display()
            );
            let fix = "correct its data directory there, and run this command again";
            return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix));
        }
        let disk = Disk::of(inventory, name)?;
        let lost = NamedMemberFiles::of(setup).lost(|path| disk.presence(path))?;
        lost.all()
            .first()
            .map_or(Ok(()), |path| Err(still_lacks(name, path)))
    }

    pub(super) fn restarts(&self, disk: &Disk<'_>) -> Result<Vec<Action>, Refusal> {
        let old = match self.process {
            Process::Runs => return Ok(Vec::new()),
            Process::Outdated(old) => vec![old],
            Process::Stopped => Vec::new(),
        };
        let mut actions = Vec::new();
        let starter = if let Some(unit) = &self.setup.unit {
            Starter::Unit(unit.clone())
        } else {
            // Somebody may have stopped the kubelet.
            actions.extend(disk.restart_kubelet()?);
            Starter::Manifest(self.setup.path.clone())
        };
        actions.push(Action::RestartProgram(RestartProgram {
            program: "etcd".to_owned(),
            starter,
            old,
            in_place: false,
        }));
        Ok(actions)
    }

    pub(super) fn wait(&self, spec: &ClusterSpec, deadline_seconds: u64) -> Step {
        let wait = WaitRestarted {
            id: self.id,
            client_urls: vec![spec.client_url(&self.member)],
            old_process: None,
            release: None,
            unit: self.setup.unit.clone(),
            new_files: Vec::new(),
            deadline_seconds,
        };
        Step::new(&self.member.name, Action::WaitRestarted(wait))
    }
}
