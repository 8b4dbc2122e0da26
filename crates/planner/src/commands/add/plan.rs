//! The order of steps of `member add`. Pure: facts in, plan or refusal out.
//!
//! 1. certificates of all new hosts, while nothing is at stake yet;
//! 2. for each host: data directory, learner, manifest, started, caught up, promoted;
//! 3. verification that all members respond and hold the same data;
//! 4. the restart of members that could bootstrap a second cluster (`bootstrap_state.rs`).
//!
//! A host that an earlier run left half done is resumed from its current state.

use etcdha_inventory::PairState;
use etcdha_inventory::issuance::Retained;
use etcdha_inventory::joining::{CaFileState, JoiningHost};
use etcdha_manifest as manifest;
use etcdha_manifest::EtcdPodConfig;
use etcdha_model::etcd::{MemberView, Quorum};
use etcdha_model::host::DataDirState;
use etcdha_model::{MemberSpec, PeerUrl, Refusal, RefusalId, advice, bytes, counted};
use etcdha_steps::{
    Action, AddLearner, CaTarget, CopyFromMaster, FileExpectation, InstallCa, JoinTarget,
    MakeLeaves, Plan, PrepareDataDir, Promote, Step, Target, VerifyMembers, VotersAfter,
    WaitCaughtUp, WaitStarted, WriteFile,
};

use super::facts::Facts;
use super::preflight::{self, Membership};
use super::{links, releases};
use crate::Planning;
use crate::issuing::{LeafDestination, assign_peer_ca, ca_fallback_note, leaf_issue};
use crate::member_files::{MANIFEST_MODE, ca_in, etcd_manifest, pod_config};
use crate::request::{AddRequest, Query};

/// How long every voter must have been connected before etcd accepts another member
/// (`HealthInterval` in etcd's `server/etcdserver/server.go`). The wait happens while the new
/// member is still a learner, to keep the time with two voters short.
const SETTLE_SECONDS: u64 = 5;

/// Plans the addition, or refuses it.
///
/// # Errors
/// A [`Refusal`] if adding members now could harm the cluster or can't succeed.
pub(crate) fn plan(request: &Planning<AddRequest>, facts: &Facts) -> Result<Plan, Refusal> {
    preflight::check(request, facts)?;
    let mut builder = Builder {
        request,
        facts,
        quorum: facts.view.quorum(),
        members: listed_members(facts),
        steps: Vec::new(),
    };
    builder.edit_bootstrapping_units();
    for target in builder.joining() {
        builder.prepare(target)?;
    }
    let joining = builder.joining();
    builder.stage_services(&joining)?;
    for (index, target) in joining.iter().enumerate() {
        tracing::info!(
            node = %target.name,
            position = index + 1,
            membership = ?builder.membership_of(target),
            "the member joins; an existing learner goes first, because etcd allows only one"
        );
        let is_last = index + 1 == joining.len();
        builder.join(target, if is_last { 0 } else { SETTLE_SECONDS })?;
    }
    builder.finish();
    let restart_notes = builder.restart_bootstrapping_pods()?;
    let mut notes = builder.notes();
    notes.extend(builder.ca_key_note());
    notes.extend(restart_notes);
    let headline = headline(request, facts, builder.joining().len());
    Ok(Plan {
        command: "member add".into(),
        headline,
        steps: builder.steps,
        checked: checked(request, facts),
        notes,
        ..Plan::default()
    })
}

/// Every listed member as `--initial-cluster` names it.
fn listed_members(facts: &Facts) -> Vec<(String, PeerUrl)> {
    let members = facts.view.members.iter();
    members
        .flat_map(|member| {
            let name = member.info.display_name();
            member
                .info
                .peer_urls
                .iter()
                .map(move |url| (name.clone(), url.clone()))
        })
        .collect()
}

pub(super) struct Builder<'a> {
    pub(super) request: &'a Planning<AddRequest>,
    pub(super) facts: &'a Facts,
    pub(super) quorum: Quorum,
    pub(super) members: Vec<(String, PeerUrl)>,
    pub(super) steps: Vec<Step>,
}

impl<'a> Builder<'a> {
    /// The hosts that do not vote yet, in the requested order. An existing learner comes first,
    /// because etcd allows only one at a time.
    fn joining(&self) -> Vec<&'a JoiningHost> {
        let mut joining: Vec<_> = self.facts.joining.hosts.iter().collect();
        joining.retain(|target| self.membership_of(target) != Membership::Voter);
        joining.sort_by_key(|target| self.membership_of(target) != Membership::Learner);
        joining
    }

    pub(super) fn spec(&self, target: &JoiningHost) -> Option<&'a MemberSpec> {
        self.request.spec.member(&target.name)
    }

    pub(super) fn membership_of(&self, target: &JoiningHost) -> Membership {
        let url = self
            .spec(target)
            .map(|spec| self.request.spec.peer_url(spec));
        url.map_or(Membership::NotListed, |url| {
            preflight::membership(self.facts, &url)
        })
    }

    pub(super) fn push(&mut self, on: impl Into<Target>, action: Action) {
        let voters = VotersAfter {
            voters: self.quorum.voters,
            tolerates: self.quorum.tolerates(),
        };
        self.steps.push(Step::new(on, action).with_voters(voters));
    }

    pub(super) fn join_target(&self, target: &JoiningHost) -> Option<JoinTarget> {
        let spec = self.spec(target)?;
        Some(JoinTarget {
            name: target.name.clone(),
            peer_url: self.request.spec.peer_url(spec),
            client_url: self.request.spec.client_url(spec),
        })
    }

    /// Another installer has decided where its key lies, so only etcdha's own services get a copy.
    fn ca_key_copy(&self, target: &JoiningHost) -> Option<Action> {
        let service = target.service.as_ref()?;
        let copies = self.facts.joining.ca_key.as_ref()?;
        let is_ours = service.is_managed && service.inherited.is_none();
        copies.copy_to(&target.name).filter(|_| is_ours)
    }

    fn ca_key_note(&self) -> Option<String> {
        let copies = self.facts.joining.ca_key.as_ref()?;
        let joining = self.joining();
        let is_copied = joining.iter().any(|it| self.ca_key_copy(it).is_some());
        let [only] = copies.holders.as_slice() else {
            return None;
        };
        let path = copies.path.display();
        (!joining.is_empty() && !is_copied).then(|| {
            format!(
                "Only {only} has the CA's key, without which no host can join. So that {only} can be \
                 replaced, copy {path} to the same path on another member."
            )
        })
    }

    /// Adds the steps that install certificates, before the cluster knows of the host.
    fn prepare(&mut self, target: &JoiningHost) -> Result<(), Refusal> {
        let Some(spec) = self.spec(target) else {
            return Ok(());
        };
        let on = target.name.as_str();
        let preparations = target.service.iter().flat_map(|it| &it.preparations);
        for action in preparations {
            self.push(on, action.clone());
        }
        for file in &target.outdated_files {
            self.push(on, Action::RemoveFile(file.clone()));
        }
        let directory = &self.request.spec.pki.host_dir;
        if target.ca_file == CaFileState::Missing {
            let path = ca_in(directory, &self.request.spec);
            let targets = vec![CaTarget {
                on: on.to_owned(),
                path,
            }];
            self.push(on, Action::InstallCa(InstallCa { targets }));
        }
        let mut leaves = Vec::new();
        for (kind, state) in &target.certificates {
            let replace = match state {
                PairState::Valid => continue,
                PairState::Missing => false,
                PairState::Invalid(_) => true,
            };
            let index = LeafDestination {
                on,
                directory,
                replace,
            };
            let templates = &self.facts.joining.templates;
            let old = target.subjects.iter().find(|(other, _)| other == kind);
            let more = Retained {
                names: links::sources_of(&self.facts.joining.links, &target.name),
                has_all_names: false,
                subject: old.map(|(_, subject)| subject.clone()),
                lifetime: None,
            };
            let leaf = leaf_issue(&self.request.spec, templates, spec, *kind, index, &more);
            let leaf = leaf.map_err(|error| {
                let fix = "correct the template or the cluster file";
                Refusal::new(RefusalId::TemplateUnusable, error.to_string(), fix)
            })?;
            leaves.push(assign_peer_ca(
                self.facts.joining.peer_ca.as_ref(),
                *kind,
                leaf,
            )?);
        }
        if !leaves.is_empty() {
            self.push(on, Action::MakeLeaves(MakeLeaves { leaves }));
        }
        if let Some(copy) = self.ca_key_copy(target) {
            self.push(on, copy);
        }
        if let Some(file) = &target.peer_ca_file {
            self.push(on, Action::WriteFile(file.clone()));
        }
        let lacking = target
            .shared_files
            .iter()
            .filter(|file| file.from.is_some());
        if let Some(from) = lacking.clone().find_map(|file| file.from.clone()) {
            let copy = CopyFromMaster {
                from,
                paths: lacking.map(|file| file.path.clone()).collect(),
                directories: Vec::new(),
            };
            self.push(on, Action::CopyFromMaster(copy));
        }
        Ok(())
    }

    /// Lets a new member trust the same CA for its peers as the others do.
    pub(super) fn trust_peer_ca(&self, config: &mut manifest::EtcdConfig) {
        if let Some(ca) = &self.facts.joining.peer_ca {
            config.pki.peer_trusted_ca.clone_from(&ca.path);
        }
    }

    pub(super) fn data_dir(&self, target: &JoiningHost, member: &JoinTarget) -> Action {
        Action::PrepareDataDir(PrepareDataDir {
            path: target.data_path(&self.request.spec).to_owned(),
            member: member.clone(),
            wal_dir: target.separate_log().map(|log| log.path.clone()),
        })
    }

    /// Adds the steps that add the learner, write its manifest, wait for it and promote it.
    fn join(&mut self, target: &JoiningHost, settle_seconds: u64) -> Result<(), Refusal> {
        let (Some(spec), Some(member)) = (self.spec(target), self.join_target(target)) else {
            return Ok(());
        };
        let on = target.name.as_str();
        self.members.retain(|(_, url)| *url != member.peer_url);
        self.members
            .push((spec.etcd_name().to_owned(), member.peer_url.clone()));
        let is_service = target.service.is_some();
        if !is_service {
            // This follows the previous member's promotion, so that a rollback can still undo it.
            let data_dir = self.data_dir(target, &member);
            self.push(on, data_dir);
        }
        let via = self
            .facts
            .view
            .leader()
            .map(|leader| leader.info.display_name());
        let via = via.unwrap_or_else(|| "cluster".into());
        let listed = self.membership_of(target) == Membership::Learner;
        let manifest = (!is_service).then(|| self.manifest(target, spec, &member));
        let manifest = manifest.transpose()?;
        let has_pod = listed && target.manifest.is_some();
        let add_learner = Action::AddLearner(AddLearner {
            member: member.clone(),
            listed,
            manifest: manifest.clone().filter(|_| has_pod).map(Box::new),
        });
        self.push(via, add_learner);
        if let Some(manifest) = manifest {
            self.push(on, Action::WriteFile(manifest));
        }
        if let Some(start) = self.start_inherited(target, &member) {
            self.push(on, start);
        }
        let deadline_seconds = self.request.wait_seconds;
        self.push(
            on,
            Action::WaitStarted(WaitStarted {
                member: member.clone(),
                deadline_seconds,
                // A second start would also begin the wait for the next member again.
                data_dir: (!is_service && settle_seconds == 0)
                    .then(|| target.data_path(&self.request.spec).to_owned()),
            }),
        );
        let max_lag = self.request.max_lag;
        self.push(
            on,
            Action::WaitCaughtUp(WaitCaughtUp {
                member: member.clone(),
                max_lag,
                deadline_seconds,
                settle_seconds,
            }),
        );
        self.quorum = self.quorum.grown();
        self.push(
            on,
            Action::Promote(Promote {
                member,
                deadline_seconds,
            }),
        );
        Ok(())
    }

    fn manifest(
        &self,
        target: &JoiningHost,
        spec: &MemberSpec,
        member: &JoinTarget,
    ) -> Result<WriteFile, Refusal> {
        let state = manifest::ClusterState::Existing;
        let mut config = pod_config(&self.request.spec, spec, self.members.clone(), state);
        self.trust_peer_ca(&mut config.etcd);
        let render = |config: &EtcdPodConfig| {
            manifest::render(config).map_err(|error| {
                let fix = advice!("correct the cluster file: {}", Query::Lint);
                Refusal::new(RefusalId::ManifestImpossible, error.to_string(), fix)
            })
        };
        let old = target.manifest.as_deref();
        config.attempt = old.and_then(manifest::attempt_of);
        let mut contents = render(&config)?;
        // Keep the manifest of a member that runs correctly: any change would restart it.
        if old != Some(contents.as_str()) || !self.is_running(&member.peer_url) {
            config.attempt = next_attempt(old, target.earlier_attempts);
            contents = render(&config)?;
        }
        let expect = match old {
            None => FileExpectation::Absent,
            Some(text) => FileExpectation::of_text(text),
        };
        Ok(WriteFile {
            what: format!("etcd.yaml (existing, {} members)", self.members.len()),
            path: etcd_manifest(),
            mode: MANIFEST_MODE,
            contents: contents.into(),
            expect,
            starts: Some(member.clone()),
        })
    }

    /// Whether the member with this peer URL has started and is healthy.
    pub(super) fn is_running(&self, url: &PeerUrl) -> bool {
        let members = self.facts.view.members.iter();
        let mut listed = members.filter(|member| member.info.peer_urls.contains(url));
        listed.any(MemberView::is_healthy)
    }

    fn finish(&mut self) {
        if self.steps.is_empty() {
            return;
        }
        let voters = self.quorum.voters;
        self.push(
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        );
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(two_voters_note(&self.steps, 0));
        let end = self.quorum.voters;
        if end.is_multiple_of(2) && !self.steps.is_empty() {
            let tolerates = self.quorum.tolerates();
            let fewer = end - 1;
            notes.push(format!(
                "{end} voting members tolerate no more failures than {fewer}: {tolerates}."
            ));
        }
        if !self.steps.is_empty() {
            notes.extend(releases::note(self.request, self.facts));
            notes.extend(
                self.facts
                    .joining
                    .ca_fallback_node
                    .as_ref()
                    .map(ca_fallback_note),
            );
        }
        notes
    }
}

/// Names the steps during which two members vote, in a plan that has `earlier` steps before these.
pub fn two_voters_note(steps: &[Step], earlier: usize) -> Option<String> {
    let number = |voters| {
        let has = |step: &Step| step.voters.is_some_and(|count| count.voters == voters);
        steps.iter().position(has).map(|index| earlier + index + 1)
    };
    let two = number(2)?;
    let three = number(3)?;
    Some(format!(
        "From step {two} to step {three} two members vote: losing either stops writes. etcdha \
         continues immediately."
    ))
}

/// The number of the next attempt, or `None` for the first.
///
/// A pod's UID is a hash of its manifest: one that crashed keeps its back-off of up to five minutes
/// unless the text differs, so each further attempt is numbered.
fn next_attempt(old: Option<&str>, earlier: u32) -> Option<u32> {
    let old = old.map(|text| manifest::attempt_of(text).unwrap_or(1));
    let last = old.unwrap_or(0).max(earlier);
    (last > 0).then(|| last.saturating_add(1))
}

fn headline(request: &Planning<AddRequest>, facts: &Facts, joining: usize) -> String {
    let quorum = facts.view.quorum();
    let what = match joining {
        0 => "prevent a split of".to_owned(),
        _ => format!("add {} to", counted(joining, "member")),
    };
    format!(
        "{what} cluster {} ({}, quorum {}, tolerates {})",
        request.spec.name,
        counted(quorum.voters, "voting member"),
        quorum.needed(),
        counted(quorum.tolerates(), "failure"),
    )
}

fn checked(request: &Planning<AddRequest>, facts: &Facts) -> Vec<String> {
    let view = &facts.view;
    let healthy = view
        .members
        .iter()
        .filter(|member| member.is_healthy())
        .count();
    let mut checked = vec![
        "quorum".to_owned(),
        format!("{healthy} of {} healthy", view.members.len()),
        "no alarms".to_owned(),
    ];
    checked.extend(releases::checked(&request.spec, facts));
    if let Some(skew) = facts
        .joining
        .clocks
        .iter()
        .map(|(_, skew)| skew.abs())
        .max()
    {
        let mut unread = Vec::from_iter(facts.joining.hosts.iter().map(|host| host.name.as_str()));
        unread.retain(|name| facts.joining.clocks.iter().all(|(read, _)| read != name));
        let whose = if unread.is_empty() {
            ""
        } else {
            "the members' "
        };
        checked.push(format!("{whose}clocks within {} s", skew.max(1)));
    }
    if let links @ 1.. = facts.joining.links.len() {
        checked.push(counted(links, "peer connection"));
    }
    let mut targets = facts.joining.hosts.iter();
    if targets.len() > 0 && targets.all(|target| target.data_dir == DataDirState::Empty) {
        checked.push("ports free, data directories empty".to_owned());
    }
    if let Some(free) = facts
        .joining
        .hosts
        .iter()
        .map(|target| target.free_bytes)
        .min()
    {
        let db = view
            .members
            .iter()
            .filter_map(|m| Some(m.status.as_ref().ok()?.db_size))
            .max();
        checked.push(format!(
            "disk {} free (data {})",
            bytes(free),
            bytes(db.unwrap_or(0))
        ));
    }
    checked
}
