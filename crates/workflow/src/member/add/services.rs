//! Stages members under systemd: their files are written before the first one is added.
//!
//! If etcdha does not manage the services, an operator starts them, which may take long. Until a
//! member is listed, its etcd exits and systemd restarts it; its data directory shows that it is
//! trying. The first learner is added once all of them are trying.

use std::path::{Path, PathBuf};

use etcdha_host::node::{Account, DataDirState};
use etcdha_manifest as manifest;
use etcdha_model::{ClusterSpec, MemberSpec, PeerUrl};
use etcdha_pki::CertificateKind;
use etcdha_plan::{
    Action, ChownFiles, FileExpectation, JoinTarget, SetService, StartService, WaitTried, WriteFile,
};

use super::observed::ObservedTarget;
use super::plan::Builder;
use crate::Refusal;
use crate::node::files::{UNIT_MODE, ca_in, pair_in, unit_config};

impl Builder<'_> {
    /// Prepares and starts the services on all hosts before the first member is added, so that the
    /// cluster never waits for an operator while two members vote.
    pub(super) fn stage_services(&mut self, joining: &[&ObservedTarget]) -> Result<(), Refusal> {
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
                let data_dir = self.data_dir(&member);
                self.push(on, data_dir);
            }
            let account = target.service.as_ref().and_then(|it| it.account);
            if let Some(chown) = account.and_then(|it| chown_files(&self.request.spec, spec, it)) {
                self.push(on, chown);
            }
            let mut unit = None;
            for action in self.service(target, spec, &member, listed.clone())? {
                if let Action::SetService(service) = &action {
                    unit = Some(service.unit.clone());
                }
                self.push(on, action);
            }
            if is_empty {
                let wait = Action::WaitTried(WaitTried {
                    path: self.request.spec.etcd.data_dir.clone(),
                    unit,
                    deadline_seconds: self.request.wait_seconds,
                });
                self.push(on, wait);
            }
        }
        Ok(())
    }

    /// The steps that write the unit and its environment file and, unless the member is running,
    /// start it or ask the operator to.
    fn service(
        &self,
        target: &ObservedTarget,
        spec: &MemberSpec,
        member: &JoinTarget,
        members: Vec<(String, PeerUrl)>,
    ) -> Result<Vec<Action>, Refusal> {
        let cluster = &self.request.spec;
        let listed = members.len();
        let state = manifest::ClusterState::Existing;
        let config = unit_config(cluster, spec, members, state);
        let files = manifest::render_unit(&config).map_err(|error| {
            let fix = "correct the cluster file: etcdha config check";
            Refusal::new("manifest-impossible", error.to_string(), fix)
        })?;
        let write = |path: &Path, contents: String, old: Option<&String>, what: String| {
            Action::WriteFile(WriteFile {
                what,
                path: path.to_owned(),
                mode: UNIT_MODE,
                contents,
                expect: old.map_or(FileExpectation::Absent, |text| {
                    FileExpectation::of(text.as_bytes())
                }),
                starts: Some(member.clone()),
            })
        };
        let service = &cluster.etcd.service;
        let (unit, environment) = (&service.unit, &service.environment_file);
        let found = target.service.as_ref();
        let found = found.and_then(|found| found.environment.as_ref());
        let what = format!("{} (existing, {listed} members)", file_name(environment));
        // The unit comes first: a later run uses it to recognize the environment file as ours.
        let mut actions = vec![
            write(unit, files.unit, target.manifest.as_ref(), file_name(unit)),
            write(environment, files.environment, found, what),
        ];
        if !self.is_running(&member.peer_url) {
            let name = unit.file_stem().unwrap_or_default().to_string_lossy();
            if target
                .service
                .as_ref()
                .is_some_and(|found| found.is_managed)
            {
                actions.push(Action::SetService(SetService {
                    unit: name.into_owned(),
                    runs: true,
                    at_boot: true,
                }));
                return Ok(actions);
            }
            let commands = vec![
                "systemctl daemon-reload".to_owned(),
                format!("systemctl enable --now {name}"),
            ];
            actions.push(Action::StartService(StartService { commands }));
        }
        Ok(actions)
    }
}

/// The step that lets the service's user read its keys, or `None` if that user is root.
pub(crate) fn chown_files(
    cluster: &ClusterSpec,
    spec: &MemberSpec,
    account: Account,
) -> Option<Action> {
    if account.uid == 0 {
        return None;
    }
    let directory = &cluster.pki.host_dir;
    let mut owned = vec![cluster.etcd.data_dir.clone(), ca_in(directory, cluster)];
    // The other key pairs belong to etcd's clients.
    for kind in [CertificateKind::Server, CertificateKind::Peer] {
        let pair = pair_in(directory, cluster, spec, kind);
        owned.extend([pair.cert, pair.key]);
    }
    let mut traversable: Vec<PathBuf> = Vec::new();
    for file in &owned[1..] {
        let parents = file.ancestors().skip(1);
        let inside = parents.take_while(|parent| parent.starts_with(directory));
        for parent in inside {
            if !traversable.iter().any(|known| known == parent) {
                traversable.push(parent.to_owned());
            }
        }
    }
    Some(Action::GiveFiles(ChownFiles {
        user: cluster.etcd.service.user.clone(),
        uid: account.uid,
        gid: account.gid,
        owned,
        entered: traversable,
    }))
}

fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}
