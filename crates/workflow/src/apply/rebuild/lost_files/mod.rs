//! `restore` on hosts that have lost files but not their data: it puts those files back.
//!
//! The planner says what each master lacks, and `sources.rs` finds who still has it. `phase.rs` and
//! `start.rs` plan, and `external/` adds the hosts of an external etcd to their phases.
//!
//! Invariant: no step touches a data directory, and a member is started only on a host that has its
//! data.

mod external;
mod phase;
mod sources;
mod start;

use etcdha_host::stat;
use etcdha_inventory::Inventory;
use etcdha_model::{ClusterId, NodeName, RefusalId, some_of};
use etcdha_plan::{Events, Plan, Step};
use etcdha_planner::loss::data::ensure_last_used;
use etcdha_planner::loss::lost_files::{COMMAND, Losses, QUORUM_PAUSES};
use external::{Backup, ExternalRepair};
use phase::Phase;
use sources::Sources;
pub(super) use start::restart;

use super::RebuildFile;
use crate::apply::ApplyRequest;
use crate::run::phases::{Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::snapshot::files::OpenedFiles;
use crate::{Cluster, ObserveError, Refusal};

/// What the phases are planned from.
pub struct Repair {
    request: ApplyRequest,
    losses: Losses,
    sources: Sources,
    external: ExternalRepair,
    /// The steps that write the cluster file, if that comes from the backup.
    cluster_file: Vec<Step>,
}

/// All that is going to be done.
pub struct PlannedRepair {
    /// The steps of all phases.
    pub plan: Plan,
    /// The masters that get files, or whose programs restart to see them.
    pub masters: Vec<NodeName>,
    /// The same for the hosts of an external etcd.
    pub members: Vec<NodeName>,
    /// What is going to remain wrong.
    pub problems: Vec<String>,
    /// What to report if the cluster does not work afterwards. It may work all the same, with
    /// members whose hosts were not read.
    pub quorum_problem: Option<String>,
    repair: Repair,
    phases: Vec<(Phase, PlannedPhase<()>)>,
}

/// Finds a source for every lost file, plans all phases, and changes nothing. `saved_cluster` is the
/// cluster that the backup's record names.
///
/// # Errors
/// A host can't be read, or a file can't be had, or its source belongs to another cluster.
pub fn plan(
    mut request: ApplyRequest,
    inventory: &Inventory,
    losses: Losses,
    file: &RebuildFile,
    backup: Option<OpenedFiles>,
    saved_cluster: Option<ClusterId>,
) -> Result<PlannedRepair, ObserveError> {
    let saved = backup.as_ref().map(|files| Backup {
        files,
        cluster: saved_cluster,
    });
    let external = ExternalRepair::new(&request.spec, &losses.members, saved)?;
    // A member may only seem to be removed, because the named directory is outdated.
    for master in losses.masters.iter().filter(|it| it.lacks_etcd_manifest()) {
        let host = inventory.host(&master.member.name);
        if let Some(own) = host.and_then(|host| host.remains.known()?.member.as_ref()) {
            ensure_last_used(&request.spec, &master.member, &own.directory, &own.found)?;
        }
    }
    let cluster_file = match &backup {
        Some(backup) if file.is_from_backup() => file.steps(&request.file, backup),
        _ => Vec::new(),
    };
    let sources = Sources::read(&request.spec, &losses, backup)?;
    let mut spec = request.spec.clone();
    sources.locate_etcd_ca(&mut spec, &losses);
    request.set_spec(spec);
    let repair = Repair {
        request,
        losses,
        sources,
        external,
        cluster_file,
    };
    let (mut plan, mut phases) = (Plan::default(), Vec::new());
    for phase in phase::ALL {
        let planned = phase.plan(&repair, true)?;
        plan.append_phase(planned.plan.clone());
        phases.push((phase, planned));
    }
    let masters = repair.losses.repaired().map(|it| it.member.name.clone());
    let masters: Vec<_> = masters.collect();
    COMMAND.clone_into(&mut plan.command);
    let cluster = &repair.request.spec.name;
    plan.headline = format!("put back the lost files of cluster {cluster}");
    if !plan.is_empty() {
        plan.differences = [repair.external.sentences(), repair.losses.sentences()].concat();
        plan.differences.push(
            "etcd's data is left alone. To replace it with a backup, add --replace-running."
                .to_owned(),
        );
    }
    plan.notes.extend(repair.warnings());
    let no_quorum = "too few members are known to run for a quorum, so those that were repaired \
                     could not be tried; fix: start the others, or if their data is lost, run \
                     etcdha recover";
    Ok(PlannedRepair {
        plan,
        masters,
        members: repair.external.names(),
        problems: repair.external.problems.clone(),
        quorum_problem: repair.stays_without_quorum().then(|| no_quorum.to_owned()),
        repair,
        phases,
    })
}

impl Repair {
    fn stays_without_quorum(&self) -> bool {
        self.losses.stays_without_quorum() || self.external.stays_without_quorum()
    }

    fn warnings(&self) -> Vec<String> {
        let removed = self.losses.removed().chain(&self.external.removed);
        let mut warnings = Vec::from_iter(removed.map(|name| {
            format!("{name} is left alone, because its member was removed from the cluster.")
        }));
        warnings.extend(self.losses.quorum_warning());
        if self.external.interrupts_quorum() {
            warnings.push(QUORUM_PAUSES.to_owned());
        }
        let unreachable = some_of(self.losses.unreachable.iter().map(NodeName::as_str));
        if !unreachable.is_empty() {
            warnings.push(format!(
                "These hosts were not checked, because etcdha can't reach them by ssh or may not \
                 start etcd there: {unreachable}."
            ));
        }
        warnings.extend(self.lost_ca_key());
        warnings
    }

    /// An external etcd runs without the key of its CA, so its loss alone is no reason to refuse.
    fn lost_ca_key(&self) -> Option<String> {
        let spec = &self.request.spec;
        let key = &spec.pki.ca.as_ref()?.key;
        let stays_lost = !self.losses.members.is_empty()
            && !stat::has_content(spec.hosts.resolve(key)).ok()?
            && !self.external.restores(spec, key);
        stays_lost.then(|| {
            format!(
                "The key of etcd's CA is not at {}, and is not put back, so no certificate can be \
                 renewed. To get it from a backup, run etcdha snapshot extract.",
                key.display()
            )
        })
    }
}

/// Returns the refusal for something that neither another host nor the backup has.
fn not_available(host: &NodeName, what: &str, has_backup: bool) -> Refusal {
    let (sources, fix) = if has_backup {
        (
            "neither another host nor the backup has",
            "name another backup, or put your own copy back",
        )
    } else {
        (
            "no other host has",
            "name a backup that was saved with a recipient: etcdha restore BACKUP --identity FILE \
             --files-only; without one, see docs/emergency/files-lost.md",
        )
    };
    let what = format!("{host} needs {what}, which {sources}");
    Refusal::new(RefusalId::SharedFileMissing, what, fix)
}

impl PlannedRepair {
    /// The cluster, with the place that etcd's CA is going to have.
    pub fn spec(&self) -> &Cluster {
        &self.repair.request.spec
    }

    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused when its turn comes.
    pub async fn apply(self, run: ActiveRun<'_>, events: &dyn Events) -> Result<(), RunError> {
        let phases = Phases {
            planned: self.phases,
            are_predictions: true,
        };
        let (run, _) = Box::pin(phases.apply(&self.repair, run, &[], events)).await?;
        drop(run.finish(events));
        Ok(())
    }
}
