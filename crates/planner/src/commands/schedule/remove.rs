//! Plans the removal of a schedule, and its pause during a rebuild.
//!
//! Invariant: snapshots, and files that `snapshot schedule install` did not write, are never
//! removed. The record of the last run stays too, because a job may write it until it has stopped.
//! No copy of the store's credentials stays.

use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::JobHost;
use etcdha_manifest::snapshot_job::is_ours;
use etcdha_model::{NodeName, Refusal, RefusalId};
use etcdha_steps::{Action, DeleteSecrets, Plan, SetService, Step, StopService};

use super::host_files::{COPIED_NAMES, COPIES, is_carried};
use super::install::{
    FOLLOWER, JobFile, POD, SERVICE, TIMER, follower_link, host_label, timer_link,
};

/// What one host has of a schedule.
#[derive(Clone, Debug)]
pub struct InstalledSchedule {
    pub(super) name: NodeName,
    /// True if etcdha can control systemd there.
    pub(super) is_controllable: bool,
    /// True if the timer starts at boot.
    pub(super) timer_is_enabled: bool,
    /// True if the follower of a continuous backup starts at boot.
    pub(super) follower_is_enabled: bool,
    /// The units that run or are being started.
    pub(super) running: Vec<&'static str>,
    /// The steps that remove the units and the manifest which etcdha has written.
    pub(super) job_files: Vec<Action>,
    /// The steps that remove the files which were copied for the job.
    pub(super) copies: Vec<Action>,
    /// The steps that remove the archives with the files of the other hosts.
    pub(super) archives: Vec<Action>,
    /// A file that has the name of one of the job's, but was written by somebody else.
    pub(super) foreign: Option<PathBuf>,
}

/// Returns the paths of the units and of the manifest that a job may have.
pub fn job_files() -> Vec<PathBuf> {
    let units = Path::new(JobFile::Systemd.default_directory());
    let mut paths = Vec::from([TIMER, SERVICE, FOLLOWER].map(|unit| units.join(unit)));
    paths.push(Path::new(JobFile::StaticPod.default_directory()).join(POD));
    paths
}

impl From<&JobHost> for InstalledSchedule {
    fn from(host: &JobHost) -> Self {
        let services = &host.services;
        let archives = services.files.keys().filter(|path| is_carried(path));
        let [ca, secrets @ ..] = COPIED_NAMES.map(|name| Path::new(COPIES).join(name));
        let secrets = Vec::from_iter(
            secrets
                .into_iter()
                .filter(|it| services.files.contains_key(it)),
        );
        let deletion = (!secrets.is_empty()).then(|| {
            Action::DeleteSecrets(DeleteSecrets {
                what: "the store's credentials".to_owned(),
                paths: secrets,
            })
        });
        let mut found = Self {
            name: host.name.clone(),
            is_controllable: host.is_controllable,
            timer_is_enabled: services.unit(TIMER).is_enabled,
            follower_is_enabled: services.unit(FOLLOWER).is_enabled,
            running: [TIMER, SERVICE, FOLLOWER]
                .into_iter()
                .filter(|unit| services.unit(unit).is_busy)
                .collect(),
            job_files: Vec::new(),
            copies: services.removal(&ca).into_iter().chain(deletion).collect(),
            archives: archives.filter_map(|path| services.removal(path)).collect(),
            foreign: None,
        };
        for path in job_files() {
            match services.contents(&path) {
                Some(bytes) if is_ours(&String::from_utf8_lossy(bytes)) => {
                    found.job_files.extend(services.removal(&path));
                }
                Some(_) => found.foreign = Some(path),
                None => {}
            }
        }
        found
    }
}

/// Returns the steps that take its schedule from a host that leaves. A job that somebody else has
/// written stays as it is.
pub fn removal_from_leaving(host: &JobHost) -> Vec<Action> {
    let found = InstalledSchedule::from(host);
    let is_ours = found.foreign.is_none();
    if is_ours { found.actions() } else { Vec::new() }
}

/// Returns the steps that stop a host's jobs until [`resumption`] or its next boot.
pub fn pause(host: &JobHost) -> Vec<Step> {
    let running = InstalledSchedule::from(host).running.into_iter();
    running.map(|unit| set_running(host, unit, false)).collect()
}

/// Returns the steps that start the jobs which the host would start at boot.
pub fn resumption(host: &JobHost) -> Vec<Step> {
    let found = InstalledSchedule::from(host);
    let units = [
        (TIMER, found.timer_is_enabled),
        (FOLLOWER, found.follower_is_enabled),
    ];
    let due = units.into_iter().filter(|(unit, is_enabled)| {
        found.is_controllable && *is_enabled && !found.running.contains(unit)
    });
    due.map(|(unit, _)| set_running(host, unit, true)).collect()
}

fn set_running(host: &JobHost, unit: &str, runs: bool) -> Step {
    let step = SetService {
        unit: unit.to_owned(),
        runs,
        at_boot: false,
        release: None,
    };
    Step::new(&host.name, Action::SetService(step))
}

impl InstalledSchedule {
    /// The credentials go last, so that no job is left that fails for lack of them.
    fn actions(&self) -> Vec<Action> {
        let files = self
            .job_files
            .iter()
            .chain(&self.archives)
            .chain(&self.copies);
        stops(self).into_iter().chain(files.cloned()).collect()
    }
}

/// Plans the removal of what was found.
///
/// # Errors
/// `file-exists` if a unit or the manifest was not written by etcdha.
pub fn plan_removal(hosts: &[InstalledSchedule]) -> Result<Plan, Refusal> {
    let mut plan = Plan {
        command: "snapshot schedule remove".to_owned(),
        ..Plan::default()
    };
    let mut changed = Vec::new();
    for host in hosts {
        let label = host_label(host.name.as_str());
        if let Some(path) = &host.foreign {
            let what = format!("{label}: {} was not written by etcdha", path.display());
            let fix = "stop and remove that job yourself, or name only the other nodes";
            return Err(Refusal::new(RefusalId::FileExists, what, fix));
        }
        let actions = host.actions();
        changed.extend((!actions.is_empty()).then_some(label));
        let steps = actions.into_iter().map(|it| Step::new(&host.name, it));
        plan.steps.extend(steps);
    }
    // These can't be undone. At the end, they keep `undo` from bringing back only some of the jobs.
    plan.steps
        .sort_by_key(|step| matches!(step.action, Action::DeleteSecrets(_)));
    plan.headline = if changed.is_empty() {
        "remove the snapshot schedule".to_owned()
    } else {
        format!("remove the snapshot schedule from {}", changed.join(", "))
    };
    Ok(plan)
}

/// Returns the steps that stop the timer, and then a run that is under way and the follower.
fn stops(host: &InstalledSchedule) -> Vec<Action> {
    if !host.is_controllable {
        // The operator runs these when the units are gone, and `systemctl disable` no longer works.
        let mut commands = Vec::new();
        for (unit, is_enabled, link) in [
            (TIMER, host.timer_is_enabled, timer_link()),
            (FOLLOWER, host.follower_is_enabled, follower_link()),
        ] {
            if is_enabled {
                commands.push(format!("systemctl stop {unit}"));
                commands.push(format!("rm -f {}", link.display()));
            }
        }
        if commands.is_empty() {
            return Vec::new();
        }
        commands.push("systemctl daemon-reload".to_owned());
        return vec![Action::StopService(StopService { commands })];
    }
    let units = [
        (TIMER, host.timer_is_enabled),
        (SERVICE, false),
        (FOLLOWER, host.follower_is_enabled),
    ];
    let units = units.into_iter();
    let due = units.filter(|(unit, is_enabled)| *is_enabled || host.running.contains(unit));
    let stop = |(unit, at_boot): (&str, bool)| {
        Action::SetService(SetService {
            unit: unit.to_owned(),
            runs: false,
            at_boot,
            release: None,
        })
    };
    due.map(stop).collect()
}
