//! The plan that installs a schedule on its hosts.
//!
//! Invariant: a timer is enabled only after its service has saved a snapshot. So a run that was
//! killed earlier leaves the timer off, and the next one repeats the test.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_formats::snapshot::schedule::{FollowerStatus, LastRun};
use etcdha_inventory::node_setup::HostProgram;
use etcdha_inventory::{MANIFEST_DIR, Schedule};
use etcdha_manifest::snapshot_job::{
    SnapshotJob, SnapshotJobError, is_declared, is_ours, render_cron_job, render_follower,
    render_static_pod, render_units,
};
use etcdha_model::request::{Query, WorkflowRequest};
use etcdha_model::{NodeName, Refusal, RefusalId};
use etcdha_steps::{
    Action, CopySecret, FileExpectation, FileToPut, FirstSegment, FirstSnapshot, Plan, PutFiles,
    RemoveFile, SetService, Step, Target, WriteFile,
};

use super::state::Observed;
use crate::member_files::{MANIFEST_MODE, UNIT_MODE};

pub const SERVICE: &str = "etcdha-snapshot.service";
pub const TIMER: &str = Schedule::TIMER;
pub const FOLLOWER: &str = Schedule::FOLLOWER;
pub const POD: &str = "etcdha-snapshot.yaml";

/// Where the Debian package has its units.
pub const PACKAGED_UNITS: &str = "/lib/systemd/system";

/// Returns the link by which the timer is enabled.
pub fn timer_link() -> PathBuf {
    let units = Path::new(JobFile::Systemd.default_directory());
    units.join("timers.target.wants").join(TIMER)
}

/// Returns the link by which the follower is enabled.
pub fn follower_link() -> PathBuf {
    let units = Path::new(JobFile::Systemd.default_directory());
    units.join("multi-user.target.wants").join(FOLLOWER)
}

/// Returns how a plan's sentences name a host.
pub(super) fn host_label(name: &str) -> &str {
    if Target::from(name) == Target::Operator {
        "this machine"
    } else {
        name
    }
}

/// How the scheduled job is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobFile {
    /// A service and a timer.
    Systemd,
    /// A CronJob, to be applied by kubectl.
    CronJob,
    /// A static pod that runs a loop.
    StaticPod,
}

impl JobFile {
    /// Returns where its files go by default.
    pub fn default_directory(self) -> &'static str {
        match self {
            Self::Systemd => "/etc/systemd/system",
            Self::CronJob => ".",
            Self::StaticPod => MANIFEST_DIR,
        }
    }

    pub fn names(self) -> &'static [&'static str] {
        match self {
            Self::Systemd => &[SERVICE, TIMER],
            Self::CronJob => &["etcdha-snapshot-cronjob.yaml"],
            Self::StaticPod => &[POD],
        }
    }

    fn mode(self) -> u32 {
        match self {
            Self::Systemd => UNIT_MODE,
            Self::CronJob | Self::StaticPod => MANIFEST_MODE,
        }
    }
}

/// What to install on one host.
#[derive(Clone, Debug)]
pub struct InstallRequest {
    /// The host.
    pub name: NodeName,
    /// Its root directory as messages show it.
    pub root: PathBuf,
    /// Which files.
    pub file: JobFile,
    pub job: SnapshotJob,
    /// Where the files go; absolute.
    pub directory: PathBuf,
    /// Files from the operator's machine that the job needs.
    pub copies: Vec<CopySecret>,
    /// Where the job records its last run; a CronJob has no host to keep that.
    pub status_file: Option<PathBuf>,
    /// The service of a continuous backup.
    pub follower: Option<Follower>,
    /// The archive with the files of the other hosts, if the job has one.
    pub carried: Option<PathBuf>,
    /// That archive, if the host lacks it.
    pub new_archive: Option<FileToPut>,
}

/// The service of a continuous backup.
#[derive(Clone, Debug)]
pub struct Follower {
    pub command: Vec<String>,
    /// Where it records how far it has come.
    pub status_file: PathBuf,
}

impl InstallRequest {
    pub(super) fn program(&self) -> &Path {
        Path::new(self.job.command.first().map_or("", String::as_str))
    }
}

/// The files' names and texts.
///
/// # Errors
/// A path can't be represented in them.
pub fn rendered(request: &InstallRequest) -> Result<Vec<(&'static str, String)>, SnapshotJobError> {
    let texts = match request.file {
        JobFile::Systemd => <[_; 2]>::from(render_units(&request.job)?).to_vec(),
        JobFile::CronJob => vec![render_cron_job(&request.job)?],
        JobFile::StaticPod => vec![render_static_pod(&request.job)?],
    };
    let mut files: Vec<_> = request.file.names().iter().copied().zip(texts).collect();
    if let Some(follower) = &request.follower {
        files.push((FOLLOWER, render_follower(&request.job, &follower.command)?));
    }
    Ok(files)
}

/// A host's request, its rendered files, and its state.
pub type ScheduleHost = (InstallRequest, Vec<(&'static str, String)>, Observed);

/// Plans what is missing. `wait` limits each first run.
///
/// # Errors
/// `file-exists` if a file was not written by etcdha, and `port-in-use` if a pod could not serve its
/// metrics.
pub fn plan(hosts: &[ScheduleHost], wait: Duration) -> Result<Plan, Refusal> {
    let (mut phased, mut notes, mut names) = (Vec::new(), Vec::new(), Vec::new());
    for host in hosts {
        let (request, _, observed) = host;
        let name = request.name.as_str();
        let label = host_label(name);
        ensure_metrics_port_is_free(host)?;
        let actions = actions(host, wait)?;
        tracing::info!(
            host = label,
            form = ?request.file,
            has_follower = request.follower.is_some(),
            can_run = observed.can_run,
            steps = actions.len(),
            "compared the installed backup job with the requested one"
        );
        if !actions.is_empty() {
            let program = observed.program.as_ref();
            let note = program.and_then(|program| program.note(request.program()));
            notes.extend(note.map(|note| format!("{label}: {note}")));
            notes.extend(takeover_note(host).map(|note| format!("{label}: {note}")));
            if !observed.can_run {
                notes.push(format!(
                    "{label}: etcdha can't start this job, so it is untested; run it once yourself"
                ));
            }
        }
        let actions = actions.into_iter();
        phased.extend(actions.map(|(phase, action)| (phase, Step::new(name, action))));
        names.push(label);
    }
    phased.sort_by_key(|(phase, _)| *phase);
    let directory = hosts.first().map(|(request, ..)| &request.directory);
    Ok(Plan {
        command: "snapshot schedule install".to_owned(),
        headline: format!(
            "schedule snapshots, with files in {} on {}",
            directory.cloned().unwrap_or_default().display(),
            names.join(", ")
        ),
        steps: phased.into_iter().map(|(_, step)| step).collect(),
        checked: Vec::new(),
        notes,
        ..Plan::default()
    })
}

/// A static pod uses the host's network, and exits if its port is taken.
fn ensure_metrics_port_is_free((request, _, observed): &ScheduleHost) -> Result<(), Refusal> {
    let Some((Ok(ip), port)) = request
        .job
        .metrics
        .as_ref()
        .map(|(ip, port)| (ip.parse::<IpAddr>(), *port))
    else {
        return Ok(());
    };
    let is_taken = |port: u16| {
        observed.listeners.iter().any(|other| {
            let overlaps = other.ip() == ip || other.ip().is_unspecified() || ip.is_unspecified();
            other.port() == port && overlaps
        })
    };
    // The pod that is installed gives up its port for its successor.
    let installed = observed.files.get(&request.directory.join(POD));
    let is_own = installed
        .is_some_and(|pod| String::from_utf8_lossy(pod).contains(&format!(" port: {port}\n")));
    if is_own || !is_taken(port) {
        return Ok(());
    }
    let free = (port..=u16::MAX)
        .find(|next| !is_taken(*next))
        .unwrap_or(port);
    let what = format!(
        "the pod would serve its metrics at {}, but on {} another program listens there, such as \
         etcdha exporter",
        SocketAddr::new(ip, port),
        host_label(request.name.as_str())
    );
    let fix = format!(
        "give the pod another port: --metrics-listen {}",
        SocketAddr::new(ip, free)
    );
    Err(Refusal::new(RefusalId::PortInUse, what, fix))
}

/// All hosts finish one phase before any begins the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Stop,
    Program,
    Files,
    Run,
    Follow,
    Start,
    Clean,
}

/// Warns if a declared schedule replaces one that was installed by hand, or the other way round.
fn takeover_note((request, _, observed): &ScheduleHost) -> Option<String> {
    let installed = observed.files.get(&request.directory.join(SERVICE))?;
    match (
        is_declared(&String::from_utf8_lossy(installed)),
        request.job.is_declared,
    ) {
        (false, true) => {
            Some("backup: in the cluster file replaces the schedule that is there".to_owned())
        }
        (true, false) => Some(format!(
            "this replaces the schedule of backup: in the cluster file. Delete that section, \
                 or {} will put it back",
            WorkflowRequest::Apply
        )),
        _ => None,
    }
}

fn actions(host: &ScheduleHost, wait: Duration) -> Result<Vec<(Phase, Action)>, Refusal> {
    let mut actions = job_actions(host, wait)?;
    let changes = actions
        .iter()
        .any(|(phase, _)| matches!(phase, Phase::Program | Phase::Files));
    actions.extend(follower_actions(host, changes, wait));
    let outdated = host.2.outdated.iter().cloned();
    actions.extend(outdated.map(|action| (Phase::Clean, action)));
    Ok(actions)
}

/// Like the timer, the follower is enabled only after it was seen to work.
fn follower_actions(host: &ScheduleHost, changes: bool, wait: Duration) -> Vec<(Phase, Action)> {
    let (request, _, observed) = host;
    let mut actions = Vec::new();
    let set = |runs| {
        Action::SetService(SetService {
            unit: FOLLOWER.to_owned(),
            runs,
            at_boot: true,
            release: None,
        })
    };
    let has_worked = |follower: &Follower| {
        let status = observed.files.get(&follower.status_file);
        let status = status.and_then(|bytes| FollowerStatus::parse(bytes).ok());
        status.is_some_and(|status| status.saved_revision.is_some() && status.error.is_none())
    };
    let follower = request.follower.as_ref().filter(|_| observed.can_run);
    if !changes && observed.follower_is_on && follower.is_some_and(has_worked) {
        return actions;
    }
    // It stops before its unit is replaced, so that a rollback starts the old one again.
    if observed.follower_is_on || (follower.is_none() && observed.has_follower) {
        actions.push((Phase::Stop, set(false)));
    }
    if let Some(follower) = follower {
        let start = FirstSegment {
            service: FOLLOWER.to_owned(),
            status_file: follower.status_file.clone(),
            deadline_seconds: wait.as_secs(),
        };
        actions.push((Phase::Follow, Action::FirstSegment(start)));
        actions.push((Phase::Start, set(true)));
    }
    actions
}

fn job_actions(host: &ScheduleHost, wait: Duration) -> Result<Vec<(Phase, Action)>, Refusal> {
    let (request, _, observed) = host;
    if let Some(program) = &observed.program {
        program.ensure_installable(&request.name, request.program())?;
    }
    let program = observed.program.as_ref().and_then(HostProgram::step);
    let program = program.map(|step| (Phase::Program, Action::InstallProgram(step.clone())));
    let copies = request.copies.iter().cloned().map(Action::CopySecret);
    let archive = request.new_archive.clone().map(|archive| {
        let what = "the other hosts' files, encrypted for the backups";
        Action::PutFiles(PutFiles::new(what, vec![archive]))
    });
    let files = copies
        .chain(archive)
        .chain(writes(host)?)
        .map(|it| (Phase::Files, it));
    let mut actions: Vec<_> = program.into_iter().chain(files).collect();
    let Some(status_file) = request.status_file.as_ref().filter(|_| observed.can_run) else {
        return Ok(actions);
    };
    let record = observed.files.get(status_file);
    let first_run = |service: Option<&str>| {
        Action::FirstSnapshot(FirstSnapshot {
            service: service.map(str::to_owned),
            status_file: status_file.clone(),
            deadline_seconds: wait.as_secs(),
        })
    };
    if request.file == JobFile::StaticPod {
        // A new pod saves immediately only if it finds no record. An unchanged one retries by
        // itself.
        if let Some(record) = record.filter(|_| !actions.is_empty()) {
            actions.push((Phase::Stop, removal(status_file, record)));
        }
        let is_new = !actions.is_empty();
        if is_new || !has_succeeded(record) {
            actions.push((Phase::Run, first_run(None)));
        }
        return Ok(actions);
    }
    let changes = !actions.is_empty();
    if changes && observed.timer_is_on {
        // A running timer keeps its old times.
        actions.push((Phase::Stop, set_timer(false)));
    }
    let starts_timer = changes || !observed.timer_is_on;
    if starts_timer || observed.service_failed || !has_succeeded(record) {
        actions.push((Phase::Run, first_run(Some(SERVICE))));
    }
    if starts_timer {
        actions.push((Phase::Start, set_timer(true)));
    }
    Ok(actions)
}

fn has_succeeded(record: Option<&Vec<u8>>) -> bool {
    record.is_some_and(|bytes| LastRun::parse(bytes).is_ok_and(|run| run.error.is_none()))
}

fn writes((request, texts, observed): &ScheduleHost) -> Result<Vec<Action>, Refusal> {
    let mut writes = Vec::new();
    for (name, contents) in texts {
        let path = request.directory.join(name);
        let expect = match observed.files.get(&path) {
            Some(bytes) if bytes == contents.as_bytes() => continue,
            Some(bytes) if is_ours(&String::from_utf8_lossy(bytes)) => FileExpectation::of(bytes),
            Some(_) => return Err(foreign(request, &path)),
            None => FileExpectation::Absent,
        };
        writes.push(Action::WriteFile(WriteFile {
            what: (*name).to_owned(),
            path,
            mode: request.file.mode(),
            contents: contents.as_str().into(),
            expect,
            starts: None,
        }));
    }
    Ok(writes)
}

fn removal(path: &Path, contents: &[u8]) -> Action {
    Action::RemoveFile(RemoveFile {
        what: "the record of an earlier run".to_owned(),
        path: path.to_owned(),
        mode: 0o644,
        sha256: etcdha_model::hex(&etcdha_model::Sha256::digest(contents)),
    })
}

fn set_timer(runs: bool) -> Action {
    Action::SetService(SetService {
        unit: TIMER.to_owned(),
        runs,
        at_boot: true,
        release: None,
    })
}

fn foreign(request: &InstallRequest, path: &Path) -> Refusal {
    let path = request.root.join(path.trim_prefix("/"));
    let path = path.display();
    Refusal::new(
        RefusalId::FileExists,
        format!("{path} already exists, and was not written by etcdha"),
        "move it away, or name another directory: --out DIR",
    )
}

/// The commands that the operator should run next.
pub fn next_commands(hosts: &[ScheduleHost]) -> String {
    let untested = hosts.iter().find(|(.., observed)| !observed.can_run);
    let is_continuous = untested.is_some_and(|(request, ..)| request.follower.is_some());
    let commands = match untested.map(|(request, ..)| request.file) {
        None => return format!("{} warns if a run fails or is overdue", Query::Status),
        Some(JobFile::Systemd) if is_continuous => {
            "systemctl daemon-reload && systemctl start etcdha-snapshot.service && \
             systemctl enable --now etcdha-snapshot.timer etcdha-follow.service"
        }
        Some(JobFile::Systemd) => {
            "systemctl daemon-reload && systemctl start etcdha-snapshot.service && \
             systemctl enable --now etcdha-snapshot.timer"
        }
        Some(JobFile::CronJob) => {
            "kubectl apply -f etcdha-snapshot-cronjob.yaml && \
             kubectl -n kube-system create job --from=cronjob/etcdha-snapshot etcdha-snapshot-first"
        }
        Some(JobFile::StaticPod) => "kubectl -n kube-system get pods -l component=etcdha-snapshot",
    };
    commands.to_owned()
}
