//! The schedule that `backup:` in the cluster file declares, and the hosts that must not keep one.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::s3::S3Credentials;
use etcdha_formats::snapshot::Retention;
use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_manifest::snapshot_job::is_declared;
use etcdha_model::{BackupSpec, MemberSpec, file_text};
use etcdha_steps::Step;
use zeroize::Zeroizing;

use super::host_files::{ScheduleError, refused};
use super::install::{JobFile, SERVICE};
use super::job::{JobAccess, JobSettings, default_jitter};
use super::remove::removal_from_leaving;
use super::request::{ENVIRONMENT_FILE, METRICS_LISTEN, ScheduleRequest};
use crate::Cluster;
use crate::hosts::identity;

/// The default of `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(5);

impl ScheduleRequest {
    /// Returns the schedule that a cluster file declares.
    ///
    /// # Errors
    /// A recipient can't be encrypted to, or the file of credentials has none.
    pub fn declared(backup: &BackupSpec) -> Result<Self, ScheduleError> {
        if let Some(path) = &backup.store.credentials {
            check_credentials(path)?;
        }
        let recipients = backup.recipients.iter().map(|text| text.parse());
        let recipients = recipients.collect::<Result<Vec<_>, _>>();
        let recipients = recipients
            .map_err(|error| ScheduleError::Invalid(format!("backup.recipients: {error}")))?;
        let (every, keep) = (backup.every.duration(), backup.keep);
        let job = JobSettings {
            place: backup.location.clone(),
            copies: backup.copies.clone(),
            every,
            at: backup.at,
            jitter: default_jitter(every),
            metrics_file: backup.metrics_file.clone(),
            retention: Retention {
                last: keep.last,
                hourly: keep.hourly,
                daily: keep.daily,
                weekly: keep.weekly,
            },
            encoding: PackOptions {
                compression: backup.compress,
                recipients,
            },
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
            is_declared: true,
        })
    }
}

/// Refuses a file that the job would reject. One that this machine lacks may be on the hosts.
fn check_credentials(path: &Path) -> Result<(), ScheduleError> {
    let Some(bytes) = files::read_optional(path)?.map(Zeroizing::new) else {
        return Ok(());
    };
    let text = std::str::from_utf8(&bytes).unwrap_or_default();
    S3Credentials::parse(text).map(drop).map_err(|error| {
        let what = format!("{} can't be used as credentials: {error}", path.display());
        let fix = "write the lines aws_access_key_id = … and aws_secret_access_key = … into it";
        refused(what, fix)
    })
}

/// Plans the removal of the declared schedule from the hosts that should no longer have it. An
/// `absent` node also loses a schedule that was installed by hand while it was a member.
///
/// # Errors
/// A host can't be read.
pub fn plan_leftovers(spec: &Cluster, absent: &[&MemberSpec]) -> Result<Vec<Step>, FileError> {
    let wanted = spec.backup.as_ref().map(|_| spec.backup_hosts());
    let wanted = wanted.unwrap_or_default();
    let others = spec.all_but_workers().filter(|it| !wanted.contains(it));
    // An entry may stay in the file while its address goes to a new member.
    let is_reused = |node: &MemberSpec| spec.members.iter().any(|it| it.address == node.address);
    let absent = absent.iter().copied();
    let absent = absent.filter(|node| !node.is_worker() && !is_reused(node));
    let steps = parallel_map(others.chain(absent), |member| {
        if spec.host(member).login_error().is_some() {
            return Ok(Vec::new());
        }
        leftover(spec, member, &spec.node(member))
    });
    let steps: Result<Vec<_>, FileError> = steps.into_iter().collect();
    Ok(steps?.concat())
}

fn leftover(spec: &Cluster, member: &MemberSpec, node: &Node) -> Result<Vec<Step>, FileError> {
    let path = Path::new(JobFile::Systemd.default_directory()).join(SERVICE);
    let unit = node.read(&path)?.unwrap_or_default();
    let unit = file_text(&unit);
    let is_absent = spec.member(&member.name).is_none();
    let was_member = is_absent && unit.contains(&spec.client_url(member).to_string());
    let is_of_cluster = unit.contains(&format!(" --cluster-name {} ", spec.name));
    if !is_of_cluster || !(is_declared(&unit) || was_member) {
        return Ok(Vec::new());
    }
    let mut with_member = spec.spec.clone();
    with_member
        .members
        .extend(is_absent.then(|| member.clone()));
    if identity::ensure(&spec.with_spec(with_member), [member]).is_err() {
        return Ok(Vec::new());
    }
    let actions = removal_from_leaving(node)?.into_iter();
    Ok(actions.map(|it| Step::new(&member.name, it)).collect())
}
