//! Decides which members of an external etcd are repaired, and gives each phase its steps for them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::DATABASE;
use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterId, MemberId, MemberSpec, NodeName, RefusalId, file_bytes, some_of};
use etcdha_pki::key_beside;
use etcdha_plan::{Action, EnableUnit, PutFiles, RestartProgram, Starter, Step, WaitRestarted};
use etcdha_planner::guards::next_start::ensure_restart_keeps_members;
use etcdha_planner::loss::data::{
    ensure_last_used, ensure_one_cluster, is_removed, latest_membership,
};
use etcdha_planner::loss::lost_files::{ExternalMember, is_kubelets};
use etcdha_planner::member_files::chown_files;

use super::super::phase::{remove_empty, still_lacks, write_manifest};
use super::super::restart;
use super::Backup;
use super::members::Member;
use super::shared_files::{FileSources, SharedFiles};
use super::start_files::{self, StartFiles};
use crate::apply::rebuild::files::to_put;
use crate::collect::remains::search;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::hosts::etcd_setup::{find_process, read_setup};
use crate::hosts::lost_files::LostMemberFiles;
use crate::snapshot::files::OpenedFiles;
use crate::{Cluster, ObserveError, Refusal};

/// The members that get files, or that have to be started.
#[derive(Default)]
pub(crate) struct ExternalRepair {
    due: Vec<MemberRepair>,
    /// The number of voting members that run, and are not restarted.
    staying: usize,
    /// The number of voting members that have to run.
    quorum: usize,
    /// The hosts that are left alone because their members were removed.
    pub(crate) removed: Vec<NodeName>,
    /// A problem for each host that is left alone because it has no log.
    pub(crate) problems: Vec<String>,
}

/// A host that has a member's database and log.
struct MemberWithData<'a> {
    member: &'a Member,
    start: StartFiles,
    id: MemberId,
    cluster: ClusterId,
}

struct MemberRepair {
    member: MemberSpec,
    node: Node,
    id: MemberId,
    is_voter: bool,
    setup: EtcdSetup,
    start_files: Vec<ServiceFile>,
    shared: SharedFiles,
    /// Its own certificates and keys that are lost.
    to_issue: BTreeSet<PathBuf>,
    process: Process,
    is_continued: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Process {
    Stopped,
    /// It still sees a directory that was deleted. These are its ID and its start time.
    Outdated((u32, u64)),
    Runs,
}

impl ExternalRepair {
    /// Finds a source for every file that the members lack.
    pub(crate) fn new(
        spec: &Cluster,
        members: &[ExternalMember],
        backup: Option<Backup<'_>>,
    ) -> Result<Self, ObserveError> {
        let all = &Vec::from_iter(members.iter().map(|found| Member::new(spec, found)));
        let (mut repair, files) = (Self::default(), backup.map(|it| it.files));
        let found = repair.members_with_data(spec, all, files)?;
        let clusters = found.iter().map(|it| (&it.member.spec.name, it.cluster));
        ensure_one_cluster(clusters, "move the outdated data away")?;
        let mut databases = Vec::new();
        for MemberWithData { member, start, .. } in &found {
            let directory = start.setup.data_dir(spec, &member.spec.name);
            databases.extend(member.node.stored_cluster(&directory.join(DATABASE))?);
        }
        let membership = latest_membership(&databases);
        let ids = Vec::from_iter(found.iter().map(|it| it.id.0));
        let voters = membership.map(|stored| stored.voters(&ids));
        repair.quorum = voters
            .as_ref()
            .map_or(spec.etcd_members().count(), Vec::len)
            / 2
            + 1;
        for MemberWithData {
            member,
            start,
            id,
            cluster,
        } in found
        {
            let name = &member.spec.name;
            if is_removed(membership, id) {
                repair.removed.push(name.clone());
                continue;
            }
            let is_voter = voters.as_ref().is_none_or(|ids| ids.contains(&id.0));
            let sources = FileSources {
                spec,
                member,
                all,
                backup: files,
            };
            let shared = sources.find(
                &start.setup,
                !repair.due.iter().any(MemberRepair::gets_peer_key),
            )?;
            if let Some(backup) = backup.filter(|_| start.uses_backup || shared.uses_backup()) {
                backup.ensure_same_cluster(spec, cluster)?;
            }
            let mut to_issue = LostMemberFiles::find(&member.node, &start.setup)?.issued;
            to_issue.retain(|path| !shared.paths().contains(path));
            let due = MemberRepair {
                member: member.spec.clone(),
                node: member.node.clone(),
                id,
                is_voter,
                process: process_of(member, &start.setup)?,
                setup: start.setup,
                start_files: start.lost,
                shared,
                to_issue,
                is_continued: member.is_continued,
            };
            if due.is_continued || !due.lost().is_empty() {
                ensure_restart_keeps_members(name, &due.setup, &FlagChanges::new())?;
                repair.staying += usize::from(is_voter && due.process == Process::Runs);
                repair.due.push(due);
            } else {
                repair.staying += usize::from(is_voter && due.process != Process::Stopped);
            }
        }
        Ok(repair)
    }

    /// A host without its log is skipped instead of refused, because replacing its member needs the
    /// others to run.
    fn members_with_data<'a>(
        &mut self,
        spec: &Cluster,
        all: &'a [Member],
        backup: Option<&OpenedFiles>,
    ) -> Result<Vec<MemberWithData<'a>>, ObserveError> {
        let mut found = Vec::new();
        for member in all.iter().filter(|it| it.has_database) {
            let name = &member.spec.name;
            let start = start_files::of(spec, member, all, backup)?;
            if !start.lost.is_empty() {
                let directory = start.setup.data_dir(spec, name);
                ensure_last_used(
                    spec,
                    &member.spec,
                    directory,
                    &search(&member.node, directory)?,
                )?;
            }
            let log = start.setup.log_dir(spec, name);
            match member.node.log_identity(&log)? {
                Some((id, cluster)) => found.push(MemberWithData {
                    member,
                    start,
                    id,
                    cluster,
                }),
                None => self.problems.push(format!(
                    "{name} is left alone, because it has no log in {}; fix: if that is lost, run \
                     etcdha member replace {name}, or without a quorum etcdha recover",
                    log.display()
                )),
            }
        }
        Ok(found)
    }

    pub(crate) fn names(&self) -> Vec<NodeName> {
        self.due.iter().map(|it| it.member.name.clone()).collect()
    }

    /// One sentence for each member that has lost something.
    pub(crate) fn sentences(&self) -> Vec<String> {
        let sentence = |due: &MemberRepair| {
            let lost = Vec::from_iter(due.lost().iter().map(|it| it.display().to_string()));
            let lost = some_of(lost.iter().map(String::as_str));
            (!lost.is_empty()).then(|| format!("{} gets back {lost}.", due.member.name))
        };
        self.due.iter().filter_map(sentence).collect()
    }

    /// Returns true if members that still run are restarted, and too few others keep running.
    pub(crate) fn interrupts_quorum(&self) -> bool {
        let is_outdated = |due: &MemberRepair| matches!(due.process, Process::Outdated(_));
        self.staying < self.quorum && self.due.iter().any(is_outdated)
    }

    /// Returns true if too few members are known to run afterwards, so that none can be seen to work.
    pub(crate) fn stays_without_quorum(&self) -> bool {
        let started = self
            .due
            .iter()
            .filter(|it| it.is_voter && it.process != Process::Runs);
        !self.due.is_empty() && self.staying + started.count() < self.quorum
    }

    /// The members that need certificates.
    pub(crate) fn uncertified(&self) -> impl Iterator<Item = &NodeName> {
        // A run that was killed may have left the certificates of etcd's clients.
        let has_tls = |due: &MemberRepair| due.setup.ca().is_some();
        let is_due = move |due: &&MemberRepair| {
            !due.to_issue.is_empty() || (due.is_continued && has_tls(due))
        };
        self.due.iter().filter(is_due).map(|due| &due.member.name)
    }

    /// Returns true if a member gets a file of the CA that signs.
    pub(crate) fn restores(&self, spec: &Cluster, ca_file: &Path) -> bool {
        on_node(spec, ca_file).is_some_and(|(holder, path)| {
            let mut due = self.due.iter();
            due.any(|it| it.member.name == holder && it.shared.paths().contains(&path))
        })
    }

    /// Returns true if certificates can't be planned before the first phase has run.
    pub(crate) fn delays_certificates(&self, spec: &Cluster) -> Result<bool, ObserveError> {
        for due in &self.due {
            if due.gets_peer_key() || !remove_empty(&due.node, &due.lost())?.is_empty() {
                return Ok(true);
            }
        }
        let ca = ca_files(&spec.pki);
        Ok(self.restores(spec, &ca.cert) || self.restores(spec, &ca.key))
    }

    fn steps(
        &self,
        actions_of: impl Fn(&MemberRepair) -> Result<Vec<Action>, ObserveError>,
    ) -> Result<Vec<Step>, ObserveError> {
        let mut steps = Vec::new();
        for due in &self.due {
            steps.extend(
                actions_of(due)?
                    .into_iter()
                    .map(|it| Step::new(&due.member.name, it)),
            );
        }
        Ok(steps)
    }

    /// The manifest or unit comes before the certificates, because it says which CA signs for peers.
    pub(crate) fn shared_files(&self) -> Result<Vec<Step>, ObserveError> {
        self.steps(|due| {
            let removals = remove_empty(&due.node, &due.lost())?;
            let writes = due.start_files.iter().map(|file| {
                let path = file.path.display().to_string();
                if due.setup.unit.is_none() {
                    return write_manifest(&path, file.text.clone());
                }
                let file = to_put(&file.path, file.mode, &file_bytes(&file.text));
                Action::PutFiles(PutFiles::new(path, vec![file]))
            });
            Ok(removals
                .into_iter()
                .chain(due.shared.actions())
                .chain(writes)
                .collect())
        })
    }

    /// Lets each service read its files, and enables a unit that was lost.
    pub(crate) fn own_files(&self, spec: &Cluster) -> Result<Vec<Step>, ObserveError> {
        self.steps(|due| {
            let Some((unit, service)) = due.setup.unit.clone().zip(due.setup.service.as_ref())
            else {
                return Ok(Vec::new());
            };
            let config = service.config.iter().filter(|file| file.mode & 0o004 == 0);
            let more = config
                .map(|file| file.path.clone())
                .chain(due.setup.shared_files());
            let account = due.node.account(&spec.etcd.service.user)?;
            let chown = account.and_then(|it| chown_files(spec, &due.member, it, more.collect()));
            let enable = Action::EnableUnit(EnableUnit {
                unit,
                enable: true,
                start: false,
                is_in_use: true,
            });
            let may_be_disabled = due.is_continued || !due.start_files.is_empty();
            Ok(chown
                .into_iter()
                .chain(may_be_disabled.then_some(enable))
                .collect())
        })
    }

    /// Reads each member's files again before it is enabled, because they may have changed since
    /// the plan was made.
    pub(crate) fn ensure_startable(&self, spec: &Cluster) -> Result<(), ObserveError> {
        for due in &self.due {
            let (name, found) = (&due.member.name, read_setup(spec, &due.member, &due.node)?);
            let setup = found.ok_or_else(|| still_lacks(name, &due.setup.path))?;
            ensure_restart_keeps_members(name, &setup, &FlagChanges::new())?;
            let log = setup.log_dir(spec, name);
            if due
                .node
                .log_identity(&log)?
                .is_none_or(|(id, _)| id != due.id)
            {
                let what = format!(
                    "the files of {name} name {}, which is not its log",
                    log.display()
                );
                let fix = "correct its data directory there, and run this command again";
                return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix).into());
            }
            if let Some(path) = LostMemberFiles::find(&due.node, &setup)?.all().first() {
                return Err(still_lacks(name, path).into());
            }
        }
        Ok(())
    }

    /// The members start together, because they may need each other for a quorum.
    pub(crate) fn start(
        &self,
        spec: &Cluster,
        deadline_seconds: u64,
    ) -> Result<Vec<Step>, ObserveError> {
        let mut steps = self.steps(MemberRepair::restarts)?;
        if !self.stays_without_quorum() {
            steps.extend(self.steps(|due| {
                Ok(vec![Action::WaitRestarted(WaitRestarted {
                    id: due.id,
                    client_urls: vec![spec.client_url(&due.member)],
                    old_process: None,
                    release: None,
                    unit: due.setup.unit.clone(),
                    new_files: Vec::new(),
                    deadline_seconds,
                })])
            })?);
        }
        Ok(steps)
    }
}

impl MemberRepair {
    fn lost(&self) -> BTreeSet<PathBuf> {
        let start_files = self.start_files.iter().map(|file| &file.path);
        start_files
            .chain(&self.to_issue)
            .cloned()
            .chain(self.shared.paths())
            .collect()
    }

    fn gets_peer_key(&self) -> bool {
        let key = self.setup.separate_peer_ca().map(key_beside);
        key.is_some_and(|key| self.shared.paths().contains(&key))
    }

    fn restarts(&self) -> Result<Vec<Action>, ObserveError> {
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
            let kubelet = Starter::Unit("kubelet".to_owned());
            actions.push(restart(&self.node, "kubelet", kubelet, true)?);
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
}

/// Refuses if new files would start the member on other data than it runs on, which may be an
/// outdated copy.
fn process_of(member: &Member, setup: &EtcdSetup) -> Result<Process, ObserveError> {
    let Some((process, started)) = find_process(setup, &member.node)? else {
        return Ok(Process::Stopped);
    };
    if let Some((used, named)) = started.get("data-dir").zip(setup.value("data-dir"))
        && member.setup.is_none()
        && Path::new(used) != Path::new(named)
    {
        let name = &member.spec.name;
        let what = format!("etcd on {name} runs on {used}, and its new files would name {named}");
        let fix = "correct its dataDir in the cluster file";
        return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix).into());
    }
    Ok(if process.deleted_mounts.iter().all(|it| is_kubelets(it)) {
        Process::Runs
    } else {
        Process::Outdated((process.pid, process.started))
    })
}
