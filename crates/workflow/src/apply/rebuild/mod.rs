//! `restore` on bare hosts: rebuilds a lost cluster from a backup.
//!
//! It is the creation of a cluster with three differences: the CAs and keys come from the backup,
//! etcd starts on the snapshot, and kubeadm leaves the objects in it alone. Once the first master
//! serves, `apply` does the rest. `phase.rs` has the order, and each other file plans one part.

mod cluster_file;
mod data;
mod etcd_hosts;
mod files;
mod first_master;
mod kept_masters;
mod kubeadm_config;
pub mod lost_files;
mod member_files;
mod nodes;
mod old_hosts;
mod phase;
mod progress;

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

pub use cluster_file::{NewHost, RebuildFile};
use etcdha_formats::snapshot::is_in_future;
use etcdha_host::stat;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::remains::RebuildMarker;
use etcdha_inventory::restoring::{BackupDetails, ObservedSnapshot};
use etcdha_model::{MemberSpec, RefusalId, Topology, counted, some_of};
use etcdha_plan::{DataReplacement, Events, Plan, Step};
use etcdha_planner::commands::apply::create::check_etcd;
use etcdha_planner::commands::apply::endpoint::default_endpoint;
use etcdha_planner::commands::apply::hosts;
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::commands::apply::preflight::topology_differs;
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::restore::rebuild::{COMMAND, Lost};
use jiff::Timestamp;
pub use nodes::{Reported, wait_for_leases};
use phase::Phase;

use super::create::observe::Bare;
use super::create::outline;
use super::declare::{Defaults, UNAUTHORIZED};
use super::{ApplyRequest, check_hosts, endpoint, plan_change, plan_rest, preflight, read_inputs};
use crate::frontend::proxy;
use crate::hosts::ca_location::ca_files;
use crate::hosts::identity;
use crate::member::phases::MemberChange;
use crate::run::phases::{Phases, PlannedPhase};
use crate::run::{ActiveRun, RunError};
use crate::snapshot::files::{OpenedFiles, service_account_warning};
use crate::snapshot::restore;
use crate::{Cluster, ObserveError, Refusal};

/// The parameters of a rebuild.
pub struct RebuildRequest {
    /// The cluster, and the options for the phases of `apply`.
    pub apply: ApplyRequest,
    pub file: RebuildFile,
    /// The state of the hosts.
    pub lost: Lost,
    /// The snapshot's name, as the operator gave it.
    pub snapshot: PathBuf,
    /// The plain snapshot.
    pub opened: Arc<File>,
    pub details: BackupDetails,
    pub backup: OpenedFiles,
    /// True if those files were saved with another snapshot.
    pub has_other_files: bool,
    /// What the plan has to say about data that is left on the hosts.
    pub warning: Option<String>,
    /// Whether to accept a snapshot without a correct digest.
    pub skip_hash_check: bool,
    /// Whether to accept a snapshot of a newer release of etcd.
    pub allow_newer: bool,
}

/// What the phases up to the first apiserver are planned from.
pub struct Rebuild {
    request: RebuildRequest,
    snapshot: ObservedSnapshot,
    marker: RebuildMarker,
    /// The master in the backup. An etcd without Kubernetes has none.
    old_master: Option<OldMaster>,
    /// The nodes, unless there are no masters or the first one runs already.
    bare: Option<Bare>,
    /// The hosts of an external etcd.
    external: Vec<EtcdHost>,
    /// The steps that give them etcd's program and its user.
    supplies: Vec<Step>,
    ca_place: Option<files::CaPlace>,
}

/// All that a rebuild is going to do.
pub struct PlannedRebuild {
    /// The steps of all phases.
    pub plan: Plan,
    /// The cluster as it is going to be.
    pub spec: Cluster,
    /// Every revision from this one on is from after the rebuild.
    pub first_revision: i64,
    /// True if an external etcd keeps its data, so that the snapshot is not used.
    pub keeps_data: bool,
    course: Course,
}

enum Course {
    FromBackup {
        rebuild: Box<Rebuild>,
        phases: Vec<(Phase, PlannedPhase<()>)>,
        later: Vec<Step>,
    },
    /// An earlier run has brought the first master back, and only the phases of `apply` are left.
    Rest(Option<Box<MemberChange<super::phase::Phase>>>),
}

fn incomplete(missing: &str) -> Refusal {
    let what = format!("the backup lacks {missing}");
    let fix = "name another backup; to check it: etcdha snapshot verify BACKUP --identity FILE";
    Refusal::new(RefusalId::BackupIncomplete, what, fix)
}

/// Checks that the hosts of etcd and of the control plane can be reached, and are the right ones.
///
/// # Errors
/// The first one for which that is not so.
pub fn ensure_reachable(spec: &Cluster) -> Result<(), Refusal> {
    identity::ensure(spec, spec.all_but_workers())
}

/// Checks the backup and the hosts, plans all phases, and changes nothing.
///
/// # Errors
/// Facts can't be collected, or the rebuild is refused.
pub async fn plan(mut request: RebuildRequest) -> Result<PlannedRebuild, ObserveError> {
    let has_masters = request.apply.spec.control_planes().next().is_some();
    let rebuilds_masters = has_masters && !request.lost.keeps_masters;
    let old_master = rebuilds_masters
        .then(|| first_master::read(&request.backup))
        .transpose()?;
    let former = cluster_file::former_members(&request.backup, request.apply.spec.topology);
    let skipped = preflight::check_access(&request.apply.spec)?;
    let (ca_place, mut notes) = complete_request(&mut request, old_master.as_ref(), &former)?;
    let silent = old_hosts::ensure_silent(&request.apply, &former, request.details.record.as_ref());
    notes.extend(silent.await?);
    notes.extend(request.warning.take());
    let skipped = some_of(skipped.iter().map(|member| member.name.as_str()));
    if !skipped.is_empty() {
        notes.push(format!(
            "These nodes can't be reached by ssh, and are left alone: {skipped}."
        ));
    }
    let (spec, keeps_data) = (request.apply.spec.clone(), request.lost.keeps_data);
    let (mut plan, first_revision, course) = match request.lost.marker.clone() {
        Some(marker) if marker.has_served => {
            let mut rest = None;
            if rebuilds_masters {
                rest = Some(Box::new(Box::pin(plan_change(request.apply, true)).await?));
            }
            let plan = rest.as_ref().map(|rest| rest.plan.clone());
            (
                plan.unwrap_or_default(),
                marker.first_revision,
                Course::Rest(rest),
            )
        }
        _ => {
            let rebuild = Box::pin(Rebuild::observe(request, old_master, ca_place)).await?;
            let first_revision = rebuild.marker.first_revision;
            let (plan, course) = Box::pin(rebuild.plan()).await?;
            (plan, first_revision, course)
        }
    };
    COMMAND.clone_into(&mut plan.command);
    plan.headline = if rebuilds_masters {
        counted(spec.control_planes().count(), "master")
    } else {
        counted(spec.etcd_members().count(), "member")
    };
    plan.headline = format!(
        "rebuild cluster {} from its backup ({})",
        spec.name, plan.headline
    );
    plan.notes.splice(0..0, notes);
    Ok(PlannedRebuild {
        plan,
        spec,
        first_revision,
        keeps_data,
        course,
    })
}

/// Gives the request what the backup knows better than the cluster file, and an endpoint if the
/// nodes could not find the new masters otherwise. Returns the place of etcd's CA, and warnings.
fn complete_request(
    request: &mut RebuildRequest,
    old_master: Option<&OldMaster>,
    former: &[MemberSpec],
) -> Result<(Option<files::CaPlace>, Vec<String>), ObserveError> {
    let (mut spec, mut notes) = (request.apply.spec.clone(), Vec::new());
    if let Some(old) = old_master {
        // A stacked master may have been without its member when the backup was saved.
        let was_stacked = old.etcd.is_some()
            || cluster_file::saved(&request.backup)
                .is_some_and(|it| it.topology == Topology::Stacked);
        if was_stacked != (spec.topology == Topology::Stacked) {
            return Err(topology_differs("the backup").into());
        }
        notes.extend(files::foreign_pods(&request.backup));
        notes.extend(service_account_warning(&request.backup));
        first_master::adopt_releases(&mut spec, old);
        cluster_file::add_lost_masters(&mut spec, former);
        let endpoint = default_endpoint(&spec, endpoint::observe_name(&spec)?);
        let anonymous = old.pods.first().and_then(|pod| pod.flag("anonymous-auth"));
        let accepted = &spec.frontend.accept;
        let lacks_code = anonymous == Some("false") && !accepted.contains(&UNAUTHORIZED);
        let defaults = Defaults {
            release: None,
            accept: (lacks_code && endpoint.is_some())
                .then(|| [accepted.as_slice(), &[UNAUTHORIZED]].concat()),
            endpoint,
            ca: None,
        };
        if let Some((endpoint, vip)) = &defaults.endpoint {
            request.file.text = defaults.edited(&request.file.text).ok_or_else(|| {
                let what = "the endpoint can't be added to the cluster file";
                let fix =
                    format!("set apiserver.controlPlaneEndpoint: {endpoint}, frontend.vip: {vip}");
                Refusal::new(RefusalId::EndpointByHand, what, fix)
            })?;
            defaults.set(&mut spec);
        }
        // The restored data has the add-ons, and nodes can join without the user's settings.
        spec.addons.clear();
        match read_inputs(&spec) {
            Ok(inputs) => request.apply.inputs = inputs,
            Err(_) if request.file.is_from_backup() => {}
            Err(refusal) => notes.push(format!("This file is not used: {}.", refusal.what)),
        }
    }
    if !request.lost.keeps_data && request.lost.rebuilt_from().is_none() {
        let text = &mut request.file.text;
        notes.extend(member_files::declare(&mut spec, text, &request.backup)?);
    }
    let ca_key = spec.hosts.resolve(&ca_files(&spec.pki).key);
    let is_ca_lost = !request.lost.keeps_data || !stat::has_content(ca_key).unwrap_or(false);
    let ca_place = is_ca_lost.then(|| files::place_ca(&mut spec, &request.backup));
    request.apply.set_spec(spec);
    request.apply.is_restoring = true;
    Ok((ca_place.flatten(), notes))
}

impl Rebuild {
    async fn observe(
        request: RebuildRequest,
        old_master: Option<OldMaster>,
        ca_place: Option<files::CaPlace>,
    ) -> Result<Self, ObserveError> {
        let (apply, spec) = (&request.apply, &request.apply.spec);
        let snapshot = read_snapshot(&request)?;
        files::ensure_complete(spec, &request.backup, &snapshot.summary.encryption_keys)?;
        if request.has_other_files {
            files::ensure_same_ca(&request.backup, &snapshot)?;
        }
        if !request.lost.keeps_data {
            data::ensure_fits(spec, &snapshot, old_master.as_ref())?;
        }
        if request.lost.keeps_masters {
            kept_masters::check(apply, &request.backup, &snapshot.summary.encryption_keys).await?;
        }
        let (external, supplies) = etcd_hosts::observe(&request)?;
        let mut bare = None;
        if !request.lost.has_master {
            check_etcd(spec, &external, apply.add.allow_two)?;
            if let Some((first, old)) = spec.control_planes().next().zip(old_master.as_ref()) {
                bare = Some(first_master::observe(
                    apply,
                    first,
                    (&request.backup, old),
                    &external,
                )?);
            }
        }
        if let Some(bare) = bare.as_ref().filter(|bare| !bare.is_resumed) {
            let survey = check_hosts::survey(apply, &bare.facts, Servers::Declared);
            hosts::check(&apply.planning(), &Box::pin(survey).await?)?;
            proxy::check(spec, &bare.facts.names())?;
        }
        let marker = decide(&request, &snapshot, &external, old_master.as_ref()).await?;
        Ok(Self {
            request,
            snapshot,
            marker,
            old_master,
            bare,
            external,
            supplies,
            ca_place,
        })
    }

    async fn plan(self) -> Result<(Plan, Course), ObserveError> {
        let (mut plan, mut phases) = (Plan::default(), Vec::new());
        let has_master = self.request.lost.has_master;
        for phase in phase::ALL {
            if !has_master || matches!(phase, Phase::KubeadmConfig | Phase::TakeOver) {
                let planned = Box::pin(phase.plan(&self, true)).await?;
                plan.append_phase(planned.plan.clone());
                phases.push((phase, planned));
            }
        }
        let first_outlined = plan.steps.len();
        if let Some(bare) = &self.bare {
            plan.append_phase(outline(&self.request.apply, bare)?);
        }
        plan.replacement = self.replacement();
        plan.differences.splice(0..0, self.differences());
        let course = Course::FromBackup {
            later: plan.steps[first_outlined..].to_vec(),
            rebuild: Box::new(self),
            phases,
        };
        Ok((plan, course))
    }

    /// Returns `None` if the hosts keep the data that they have.
    fn replacement(&self) -> Option<DataReplacement> {
        self.marker.cluster_id?;
        let (details, summary) = (&self.request.details, &self.snapshot.summary);
        let name = details
            .record
            .as_ref()
            .and_then(|it| it.cluster.name.as_ref());
        let cluster = name.map_or("the cluster".to_owned(), |name| format!("cluster {name}"));
        let members = some_of(summary.members.iter().map(String::as_str));
        let moment = details.describe_moment(summary.revision);
        (self.marker.snapshot_sha256 == self.snapshot.sha256).then(|| DataReplacement {
            source: format!("that of {cluster} on {members}, at {moment}."),
            loss: Some("all that was written after that moment".to_owned()),
        })
    }

    fn differences(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.marker.cluster_id.is_none() {
            lines.push("etcd has its data, which is left alone.".to_owned());
        } else if self.marker.snapshot_sha256 != self.snapshot.sha256 {
            lines.push("The data that the interrupted run has restored is kept.".to_owned());
        }
        lines.extend(kubeadm_config::announcement(&self.request));
        if self.old_master.is_some() {
            lines.push(
                "The Nodes of the lost masters are deleted, and the Leases of their controller \
                 manager and scheduler are ended."
                    .to_owned(),
            );
            lines.push(
                "Once the first master serves, the rest is planned as by etcdha apply, and the \
                 workers are pointed at the new masters."
                    .to_owned(),
            );
        }
        lines
    }
}

fn read_snapshot(request: &RebuildRequest) -> Result<ObservedSnapshot, ObserveError> {
    let keep_going = |_, _| !etcdha_host::interrupt::is_requested();
    let damaged = |why: String| {
        let what = format!("{}: {why}", request.snapshot.display());
        Refusal::new(RefusalId::SnapshotDamaged, what, "use another snapshot").into()
    };
    match restore::snapshot(&request.snapshot, Some(&request.opened), &keep_going) {
        Ok(read) => read.map_err(damaged),
        Err(restore::ObserveError::File(error)) => Err(error.into()),
        Err(restore::ObserveError::Interrupted) => {
            let path = etcdha_host::HostPath::from(&request.snapshot);
            Err(path
                .error("read", std::io::ErrorKind::Interrupted.into())
                .into())
        }
    }
}

/// Chooses the first revision, or takes that of the run whose data is on the hosts.
async fn decide(
    request: &RebuildRequest,
    snapshot: &ObservedSnapshot,
    external: &[EtcdHost],
    old_master: Option<&OldMaster>,
) -> Result<RebuildMarker, ObserveError> {
    let mut marker = RebuildMarker {
        snapshot_sha256: snapshot.sha256.clone(),
        first_revision: 0,
        cluster_id: None,
        keeps_masters: request.lost.keeps_masters,
        has_served: false,
    };
    if let Some(earlier) = &request.lost.marker {
        let needs_snapshot = !request.lost.has_master && !request.lost.keeps_data;
        if needs_snapshot && earlier.snapshot_sha256 != snapshot.sha256 {
            let what = "an interrupted restore has put the data of another snapshot on the hosts";
            let fix =
                "repeat it with that snapshot: etcdha resume; or empty etcd's data directories";
            return Err(Refusal::new(RefusalId::RestoredBefore, what, fix).into());
        }
        return Ok(earlier.clone());
    }
    if request.lost.keeps_data {
        marker.first_revision = data::kept_revision(request, snapshot, old_master).await?;
        return Ok(marker);
    }
    let now = Timestamp::now();
    if let Some(record) = request
        .details
        .record
        .as_ref()
        .filter(|it| is_in_future(it.taken_at, now))
    {
        let what = format!(
            "the snapshot is of {:.0}, and this machine's clock says {now:.0}",
            record.taken_at
        );
        let fix = "set the clock: the new revisions and certificates depend on it";
        return Err(Refusal::new(RefusalId::ClockSkew, what, fix).into());
    }
    marker.first_revision = data::first_revision(snapshot.summary.revision, now);
    marker.cluster_id = data::plan(request, snapshot, external, marker.first_revision)?.1;
    Ok(marker)
}

impl PlannedRebuild {
    /// Applies the phases and ends the run.
    ///
    /// # Errors
    /// A step failed, or a later phase is refused when its turn comes.
    pub async fn apply(self, mut run: ActiveRun<'_>, events: &dyn Events) -> Result<(), RunError> {
        let rest = match self.course {
            Course::Rest(rest) => rest.map(|rest| *rest),
            Course::FromBackup {
                rebuild,
                phases,
                later,
            } => {
                let phases = Phases {
                    planned: phases,
                    are_predictions: true,
                };
                (run, _) = Box::pin(phases.apply(&*rebuild, run, &later, events)).await?;
                let mut rest = None;
                if rebuild.old_master.is_some() {
                    let change;
                    (run, change) = Box::pin(plan_rest(run, rebuild.request.apply, events)).await?;
                    rest = Some(change);
                }
                rest
            }
        };
        match rest {
            Some(change) => drop(Box::pin(change.apply(run, events)).await?),
            None => drop(run.finish(events)),
        }
        Ok(())
    }
}
