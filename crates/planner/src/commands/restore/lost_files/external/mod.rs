//! Decides which members of an external etcd are repaired, and gives each phase its steps for them.
//!
//! Invariant: a file that has any content is never replaced here. A member that runs is restarted
//! only if it sees a deleted mount, because etcd reads its own certificates again for each connection.
//!
//! A lost unit or manifest is made from another member's, as for a member that joins. The plan judges
//! a service as systemd will see it, with the drop-ins that have outlived its unit.

mod backup;
mod member;
mod shared_files;

use etcdha_inventory::Inventory;
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::repairing::{CaFile, MemberWithData, NoStartFiles, Repairing, StartFiles};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::{ClusterId, ClusterSpec, MemberId, NodeName, Refusal, RefusalId, some_of};
use etcdha_steps::{Action, Step};
use member::{MemberRepair, Process};
use shared_files::FileSources;

use super::{RepairRequest, not_available};
use crate::commands::restore::disk::Disk;
use crate::guards::known::not_collected;
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::loss::data::{ensure_last_used, ensure_one_cluster, is_removed, latest_membership};
use crate::loss::lost_files::ExternalMember;
use crate::member_files::supervisor_file;
use crate::request::{Request, WorkflowRequest};

/// The members that get files, or that have to be started.
#[derive(Default)]
pub(super) struct ExternalRepair {
    due: Vec<MemberRepair>,
    /// The number of voting members that run, and are not restarted.
    staying: usize,
    /// The number of voting members that have to run.
    quorum: usize,
    /// The hosts that are left alone because their members were removed.
    pub(super) removed: Vec<NodeName>,
    /// A problem for each host that is left alone because it has no log.
    pub(super) problems: Vec<String>,
}

/// A host that has a member's database and log.
struct Startable<'a> {
    host: &'a ExternalMember,
    facts: &'a MemberWithData,
    start: &'a StartFiles,
    id: MemberId,
    cluster: ClusterId,
}

impl ExternalRepair {
    /// Finds a source for every file that the members lack.
    pub(super) fn new(
        request: &RepairRequest,
        inventory: &Inventory,
        facts: &Repairing,
    ) -> Result<Self, Refusal> {
        let mut repair = Self::default();
        let found = repair.startable_members(request, facts)?;
        let clusters = found.iter().map(|it| (&it.host.member.name, it.cluster));
        ensure_one_cluster(clusters, "move the outdated data away")?;
        let membership = latest_membership(found.iter().filter_map(|it| it.facts.stored.as_ref()));
        let ids = Vec::from_iter(found.iter().map(|it| it.id.0));
        let voters = membership.map(|stored| stored.voters(&ids));
        let declared = request.spec.etcd_members().count();
        repair.quorum = voters.as_ref().map_or(declared, Vec::len) / 2 + 1;
        for member in &found {
            let name = &member.host.member.name;
            if is_removed(membership, member.id) {
                repair.removed.push(name.clone());
                continue;
            }
            let is_voter = voters.as_ref().is_none_or(|ids| ids.contains(&member.id.0));
            let due = repair.repair_of(request, inventory, facts, member, is_voter)?;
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
    fn startable_members<'a>(
        &mut self,
        request: &'a RepairRequest,
        repairing: &'a Repairing,
    ) -> Result<Vec<Startable<'a>>, Refusal> {
        let spec = &request.spec;
        let mut found = Vec::new();
        for host in request.losses.members.iter().filter(|it| it.has_data) {
            let name = &host.member.name;
            let facts = repairing.members.get(name);
            let facts = facts.ok_or_else(|| not_collected(format_args!("the member on {name}")))?;
            let start = facts
                .start
                .as_ref()
                .map_err(|why| no_start_files(request, host, why))?;
            if !start.lost.is_empty() {
                ensure_last_used(
                    spec,
                    &host.member,
                    start.setup.data_dir(spec, name),
                    &facts.found,
                )?;
            }
            match facts.owner {
                Some((id, cluster)) => found.push(Startable {
                    host,
                    facts,
                    start,
                    id,
                    cluster,
                }),
                None => self.problems.push(format!(
                    "{name} is left alone, because it has no log in {}; fix: if that is lost, \
                     run {}, or without a quorum {}",
                    start.setup.log_dir(spec, name).display(),
                    Request::replace(name),
                    WorkflowRequest::recover()
                )),
            }
        }
        Ok(found)
    }

    fn repair_of(
        &self,
        request: &RepairRequest,
        inventory: &Inventory,
        facts: &Repairing,
        found: &Startable<'_>,
        is_voter: bool,
    ) -> Result<MemberRepair, Refusal> {
        let Startable { host, start, .. } = found;
        let sources = FileSources {
            inventory,
            facts,
            member: &host.member.name,
            backup: request.backup.as_deref(),
        };
        let may_get_peer_key = !self.due.iter().any(MemberRepair::gets_peer_key);
        let shared = sources.find(&start.setup, may_get_peer_key)?;
        if let Some(files) = sources
            .backup
            .filter(|_| start.uses_backup || shared.uses_backup())
        {
            backup::ensure_same_cluster(request, files, sources.facts, found.cluster)?;
        }
        let disk = Disk::of(inventory, &host.member.name)?;
        let mut to_issue = NamedMemberFiles::of(&start.setup)
            .lost(|path| disk.presence(path))?
            .issued;
        to_issue.retain(|path| !shared.paths().contains(path));
        Ok(MemberRepair {
            member: host.member.clone(),
            id: found.id,
            is_voter,
            account: found.facts.account,
            process: Process::of(host, found.facts, &start.setup)?,
            setup: start.setup.clone(),
            start_files: start.lost.clone(),
            shared,
            to_issue,
            is_continued: host.is_continued,
        })
    }

    pub(super) fn names(&self) -> Vec<NodeName> {
        self.due.iter().map(|it| it.member.name.clone()).collect()
    }

    /// One sentence for each member that has lost something.
    pub(super) fn sentences(&self) -> Vec<String> {
        let sentence = |due: &MemberRepair| {
            let lost = Vec::from_iter(due.lost().iter().map(|it| it.display().to_string()));
            let lost = some_of(lost.iter().map(String::as_str));
            (!lost.is_empty()).then(|| format!("{} gets back {lost}.", due.member.name))
        };
        self.due.iter().filter_map(sentence).collect()
    }

    /// Returns true if members that still run are restarted, and too few others keep running.
    pub(super) fn interrupts_quorum(&self) -> bool {
        let is_outdated = |due: &MemberRepair| matches!(due.process, Process::Outdated(_));
        self.staying < self.quorum && self.due.iter().any(is_outdated)
    }

    /// Returns true if too few members are known to run afterwards, so that none can be seen to work.
    pub(super) fn stays_without_quorum(&self) -> bool {
        let started = self
            .due
            .iter()
            .filter(|it| it.is_voter && it.process != Process::Runs);
        !self.due.is_empty() && self.staying + started.count() < self.quorum
    }

    /// The members that need certificates.
    pub(super) fn uncertified(&self) -> impl Iterator<Item = &NodeName> {
        // A run that was killed may have left the certificates of etcd's clients.
        let has_tls = |due: &MemberRepair| due.setup.ca().is_some();
        let is_due = move |due: &&MemberRepair| {
            !due.to_issue.is_empty() || (due.is_continued && has_tls(due))
        };
        self.due.iter().filter(is_due).map(|due| &due.member.name)
    }

    /// Returns true if a member gets this file of the CA that signs.
    pub(super) fn restores(&self, file: &CaFile) -> bool {
        file.on_node.as_ref().is_some_and(|(holder, path)| {
            let mut due = self.due.iter();
            due.any(|it| it.member.name == *holder && it.shared.paths().contains(path))
        })
    }

    /// Returns true if certificates can't be planned before the first phase has run.
    pub(super) fn delays_certificates(&self, inventory: &Inventory) -> Result<bool, Refusal> {
        for due in &self.due {
            let disk = Disk::of(inventory, &due.member.name)?;
            if due.gets_peer_key() || !disk.remove_empty(&due.lost())?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn shared_files(&self, inventory: &Inventory) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for due in &self.due {
            let disk = Disk::of(inventory, &due.member.name)?;
            steps.extend(steps_on(due, due.shared_files(&disk)?));
        }
        Ok(steps)
    }

    pub(super) fn own_files(&self, spec: &ClusterSpec) -> Vec<Step> {
        let due = self.due.iter();
        due.flat_map(|due| steps_on(due, due.own_files(spec)))
            .collect()
    }

    pub(super) fn ensure_startable(
        &self,
        spec: &ClusterSpec,
        inventory: &Inventory,
    ) -> Result<(), Refusal> {
        self.due
            .iter()
            .try_for_each(|due| due.ensure_startable(spec, inventory))
    }

    /// The members start together, because they may need each other for a quorum.
    pub(super) fn start(
        &self,
        request: &RepairRequest,
        inventory: &Inventory,
    ) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for due in &self.due {
            let disk = Disk::of(inventory, &due.member.name)?;
            steps.extend(steps_on(due, due.restarts(&disk)?));
        }
        if !self.stays_without_quorum() {
            let wait = |due: &MemberRepair| due.wait(&request.spec, request.wait_seconds);
            steps.extend(self.due.iter().map(wait));
        }
        Ok(steps)
    }
}

fn steps_on(due: &MemberRepair, actions: Vec<Action>) -> impl Iterator<Item = Step> {
    actions
        .into_iter()
        .map(|action| Step::new(&due.member.name, action))
}

fn no_start_files(request: &RepairRequest, host: &ExternalMember, why: &NoStartFiles) -> Refusal {
    let name = &host.member.name;
    match why {
        NoStartFiles::NoModel => {
            let path = supervisor_file(&request.spec, &host.member);
            let what = format!("a model for {} and its settings", path.display());
            not_available(name, &what, request.backup.is_some())
        }
        NoStartFiles::Unusable(why) => {
            let what = format!("the files that start etcd on {name} can't be written: {why}");
            let fix = "if one of them is damaged, move it away; otherwise put your own copy back. Then \
                       run this command again";
            Refusal::new(RefusalId::ManifestImpossible, what, fix)
        }
    }
}
