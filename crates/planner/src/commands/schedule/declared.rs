//! The schedule that `backup:` in the cluster file declares, and the hosts that must not keep one.

use std::path::Path;
use std::time::Duration;

use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_inventory::node_setup::{BackupJobs, JobHost};
use etcdha_manifest::snapshot_job::is_declared;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{BackupSpec, ClusterSpec, MemberSpec, file_text};
use etcdha_steps::Step;

use super::host_files::ScheduleError;
use super::install::{JobFile, SERVICE};
use super::job::{JobAccess, JobSettings, default_jitter, retention};
use super::remove::removal_from_leaving;
use super::request::{ENVIRONMENT_FILE, METRICS_LISTEN, ScheduleRequest};

/// The default of `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(5);

impl ScheduleRequest {
    /// Returns the schedule that a cluster file declares.
    ///
    /// # Errors
    /// A recipient can't be encrypted to, or a store would get the data unencrypted and unasked.
    pub fn declared(backup: &BackupSpec) -> Result<Self, ScheduleError> {
        let store = backup.locations().find(|it| it.path().is_none());
        if let Some(store) = store.filter(|_| backup.recipients.is_empty() && !backup.unencrypted) {
            return Err(ScheduleError::Invalid(format!(
                "the backups would go to {store} unencrypted. To encrypt them, run {}. To accept \
                 that, set backup.unencrypted: true",
                SnapshotRequest::EncryptBackups
            )));
        }
        let every = backup.every.duration();
        let job = JobSettings {
            place: backup.location.clone(),
            copies: backup.copies.clone(),
            every,
            at: backup.at,
            jitter: default_jitter(every),
            metrics_file: backup.metrics_file.clone(),
            retention: retention(backup.keep),
            encoding: declared_encoding(backup)?,
            scratch: backup.scratch.clone(),
            config: None,
            etcd: JobAccess {
                endpoints: Vec::new(),
                cacert: None,
                cert: None,
                key: None,
                timeout: TIMEOUT,
            },
            store: backup.store.clone(),
            carried: None,
        };
        Ok(Self {
            job,
            file: JobFile::Systemd,
            directory: JobFile::Systemd.default_directory().into(),
            image: None,
            binary: None,
            environment_file: ENVIRONMENT_FILE.into(),
            secret: None,
            metrics_listen: METRICS_LISTEN,
            has_time_zone: true,
            is_continuous: backup.continuous,
            is_only_printed: false,
            is_declared: true,
        })
    }
}

/// Returns the compression and the recipients that a cluster file declares.
///
/// # Errors
/// A recipient can't be encrypted to.
pub fn declared_encoding(backup: &BackupSpec) -> Result<PackOptions, ScheduleError> {
    let recipients = backup.recipients.iter().map(|text| text.parse());
    let recipients = recipients.collect::<Result<Vec<_>, _>>();
    Ok(PackOptions {
        compression: backup.compress,
        recipients: recipients
            .map_err(|error| ScheduleError::Invalid(format!("backup.recipients: {error}")))?,
    })
}

/// Plans the removal of the declared schedule from the hosts that should no longer have it. An
/// absent node also loses a schedule that was installed by hand while it was a member.
pub fn plan_leftovers(spec: &ClusterSpec, jobs: &BackupJobs) -> Vec<Step> {
    let wanted = spec
        .backup
        .as_ref()
        .map(|_| spec.backup_hosts())
        .unwrap_or_default();
    let others = spec
        .all_but_workers()
        .filter(|member| !wanted.contains(member));
    let mut steps = Vec::new();
    for member in others.chain(&spec.absent) {
        let mut hosts = jobs.hosts.iter();
        if let Some(host) =
            hosts.find(|host| host.name == member.name && is_leftover(spec, member, host))
        {
            let actions = removal_from_leaving(host).into_iter();
            steps.extend(actions.map(|action| Step::new(&member.name, action)));
        }
    }
    steps
}

fn is_leftover(spec: &ClusterSpec, member: &MemberSpec, host: &JobHost) -> bool {
    let path = Path::new(JobFile::Systemd.default_directory()).join(SERVICE);
    let unit = file_text(host.services.contents(&path).unwrap_or_default());
    let is_absent = spec.member(&member.name).is_none();
    let was_member = is_absent && unit.contains(&spec.client_url(member).to_string());
    let is_of_cluster = unit.contains(&format!(" --cluster-name {} ", spec.name));
    is_of_cluster && (is_declared(&unit) || was_member)
}
