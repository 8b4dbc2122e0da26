//! Stages members under systemd: their files are written before the first one is added.
//!
//! If etcdha does not manage the services, an operator starts them, which may take long. Until a
//! member is listed, its etcd exits and systemd restarts it; its data directory shows that it is
//! trying. The first learner is added once all of them are trying.
//!
//! Another installer's unit may restart late or never. So it is stopped after its first try, and
//! started once its learner is listed.

use std::path::Path;

use etcdha_inventory::joining::{Inherited, JoiningHost};
use etcdha_manifest as manifest;
use etcdha_model::host::DataDirState;
use etcdha_model::{FileText, MemberSpec, PeerUrl, Refusal, RefusalId, advice};
use etcdha_steps::{
    Action, FileExpectation, JoinTarget, SetService, StartService, WaitTried, WriteFile,
};

use super::plan::Builder;
use super::preflight::Membership;
use crate::member_files::{UNIT_MODE, chown_files, unit_config};
use crate::request::Query;

impl Builder<'_> {
    /// Prepares and starts the services on all hosts before the first member is added, so that the
    /// cluster never waits for an operator while two members vote.
    pub(super) fn stage_services(&mut self, joining: &[&JoiningHost]) -> Result<(), Refusal> {
        let mut listed = self.members.clone();
        for target in joining {
            let (Some(spec), Some(member)) = (self.spec(target), self.join_target(target)) else {
                continue;
            };
            if target.service.is_none() {
                continue;
            }
            let on = target.name.as_str();
            listed.retain(|(_, url)| *url != member.peer_url);
            listed.push((spec.etcd_name().to_owned(), member.peer_url.clone()));
            let is_empty = target.data_dir == DataDirState::Empty;
            if is_empty {
                let data_dir = self.data_dir(target, &member);
                self.push(on, data_dir);
            }
            let files = self.service_files(target, spec, &member, listed.clone())?;
            let data_dir = target.data_path(&self.request.spec);
            // etcd reads this file itself, unlike the others.
            let config = target
                .inherited()
                .and_then(|inherited| inherited.etcd.config.as_ref());
            let config = config
                .filter(|file| file.mode & 0o004 == 0)
                .map(|file| file.path.clone());
            let mut more = Vec::from_iter(std::iter::once(data_dir.to_owned()).chain(config));
            more.extend(target.shared_files.iter().map(|file| file.path.clone()));
            let account = target.service.as_ref().and_then(|service| service.account);
            let chown =
                account.and_then(|account| chown_files(&self.request.spec, spec, account, more));
            for action in files.into_iter().map(Action::WriteFile).chain(chown) {
                self.push(on, action);
            }
            let is_managed = is_managed(target);
            if !self.is_running(&member.peer_url) {
                self.push(on, self.start(is_managed, true));
            }
            if is_empty {
                let wait = Action::WaitTried(WaitTried {
                    path: data_dir.to_owned(),
                    unit: is_managed.then(|| self.unit_name()),
                    deadline_seconds: self.request.wait_seconds,
                });
                self.push(on, wait);
            }
            if is_managed
                && target.inherited().is_some()
                && self.membership_of(target) == Membership::NotListed
            {
                let stop = SetService {
                    unit: self.unit_name(),
                    runs: false,
                    at_boot: false,
                    release: None,
                };
                self.push(on, Action::SetService(stop));
            }
        }
        Ok(())
    }

    /// The step that starts another installer's service once its learner is listed.
    pub(super) fn start_inherited(
        &self,
        target: &JoiningHost,
        member: &JoinTarget,
    ) -> Option<Action> {
        let is_due = target.inherited().is_some() && !self.is_running(&member.peer_url);
        is_due.then(|| self.start(is_managed(target), false))
    }

    /// Starts the service, or asks the operator to.
    fn start(&self, is_managed: bool, at_boot: bool) -> Action {
        let unit = self.unit_name();
        if is_managed {
            return Action::SetService(SetService {
                unit,
                runs: true,
                at_boot,
                release: None,
            });
        }
        let commands = if at_boot {
            vec![
                "systemctl daemon-reload".to_owned(),
                format!("systemctl enable --now {unit}"),
            ]
        } else {
            vec![format!("systemctl start {unit}")]
        };
        Action::StartService(StartService { commands })
    }

    fn unit_name(&self) -> String {
        let name = self.request.spec.etcd.service.unit.file_stem();
        name.unwrap_or_default().to_string_lossy().into_owned()
    }

    fn service_files(
        &self,
        target: &JoiningHost,
        spec: &MemberSpec,
        member: &JoinTarget,
        members: Vec<(String, PeerUrl)>,
    ) -> Result<Vec<WriteFile>, Refusal> {
        let cluster = &self.request.spec;
        let listed = members.len();
        let mut config = unit_config(cluster, spec, members, manifest::ClusterState::Existing);
        self.trust_peer_ca(&mut config.etcd);
        let files = manifest::render_unit(&config).map_err(|error| {
            let fix = advice!("correct the cluster file: {}", Query::Lint);
            Refusal::new(RefusalId::ManifestImpossible, error.to_string(), fix)
        })?;
        if let Some(inherited) = target.inherited() {
            return inherited_files(inherited, config.etcd, member);
        }
        let service = &cluster.etcd.service;
        let found = target
            .service
            .as_ref()
            .and_then(|service| service.environment.as_ref());
        let mut environment = write(
            &service.environment_file,
            files.environment.into(),
            found,
            member,
        );
        environment.what += &format!(" (existing, {listed} members)");
        // The unit comes first: a later run uses it to recognize the environment file as ours.
        Ok(vec![
            write(
                &service.unit,
                files.unit.into(),
                target.manifest.as_ref(),
                member,
            ),
            environment,
        ])
    }
}

fn is_managed(target: &JoiningHost) -> bool {
    target
        .service
        .as_ref()
        .is_some_and(|service| service.is_managed)
}

fn inherited_files(
    inherited: &Inherited,
    mut config: manifest::EtcdConfig,
    member: &JoinTarget,
) -> Result<Vec<WriteFile>, Refusal> {
    config.data_dir.clone_from(&inherited.data_dir);
    let etcd = inherited.etcd.for_member(&config).map_err(|why| {
let name = &member.name;
let what = format!("the service for {name} can't be set up: {why}");
let fix = format!("give {name} a unit that sets --name={} and its URLs as plain flags or variables, and don't start it", config.member);
Refusal::new(RefusalId::ManifestImpossible, what, fix)
})?;
    let files = etcd.files().filter_map(|file| {
        let old = inherited
            .present
            .iter()
            .find(|present| present.path == file.path);
        let text = old.map(|present| &present.text);
        (text != Some(&file.text)).then(|| WriteFile {
            mode: old.unwrap_or(file).mode,
            // A rollback restores the host's own files.
            starts: old.is_none().then(|| member.clone()),
            ..write(&file.path, file.text.clone(), text, member)
        })
    });
    // The unit comes last, so that a killed run leaves none without the files that it names.
    Ok(Vec::from_iter(files).into_iter().rev().collect())
}

fn write(
    path: &Path,
    contents: FileText,
    old: Option<impl AsRef<[u8]>>,
    member: &JoinTarget,
) -> WriteFile {
    WriteFile {
        what: file_name(path),
        path: path.to_owned(),
        mode: UNIT_MODE,
        contents,
        expect: old.map_or(FileExpectation::Absent, FileExpectation::of_text),
        starts: Some(member.clone()),
    }
}

fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}
