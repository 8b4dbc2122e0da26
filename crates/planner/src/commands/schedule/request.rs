//! Turns the settings of a schedule into what each of its hosts gets.
//!
//! Invariant: a member's job reads no cluster file and uses no ssh. Endpoints, certificates and
//! the cluster's name are in its command line, and the other hosts' files in an archive beside it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use etcdha_formats::snapshot::schedule::Share;
use etcdha_inventory::node_setup::{BackupJobs, JobHost};
use etcdha_manifest::snapshot_job::{SnapshotJob, is_ours, status_file};
use etcdha_model::host::HOST_STATE;
use etcdha_model::{
    ClusterSpec, KeepSpec, MemberSpec, NodeName, ResourceList, Scheme, Sha256, SnapshotLocation,
    file_text,
};

use super::host_files::{
    COPIED_NAMES, HostFiles, ScheduleError, absolute, job_host, refused, tls_candidates,
};
use super::install::{Follower, InstallRequest, JobFile};
use super::job::{JobSettings, retention};

/// The file with a unit's variables, unless another is named.
pub const ENVIRONMENT_FILE: &str = "/etc/etcdha/snapshot.env";
/// Where a static pod serves its metrics, unless another address is named.
pub const METRICS_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9379);

/// A schedule, before it is adapted to a host.
#[derive(Clone, Debug)]
pub struct ScheduleRequest {
    pub job: JobSettings,
    pub file: JobFile,
    /// Where the files go; absolute.
    pub directory: PathBuf,
    /// The image of a pod.
    pub image: Option<String>,
    /// The program, if it is not the usual one.
    pub binary: Option<String>,
    /// The file with a unit's variables; absolute.
    pub environment_file: PathBuf,
    /// The Secret of a CronJob.
    pub secret: Option<String>,
    /// Where a static pod serves its metrics.
    pub metrics_listen: SocketAddr,
    /// True if the cluster supports a CronJob's time zone.
    pub has_time_zone: bool,
    /// True to also save every write between two snapshots. Only units can do that.
    pub is_continuous: bool,
    /// True if the files are printed instead of installed, so that their directory need not exist.
    pub is_only_printed: bool,
    /// True if it is the one that `backup:` declares.
    pub is_declared: bool,
}

/// A member's part in a schedule.
#[derive(Clone, Copy)]
struct Member<'a> {
    spec: &'a ClusterSpec,
    share: Option<Share>,
}

impl ScheduleRequest {
    /// Gives the schedule the usual retention, unless the operator has named one. If a host has this
    /// schedule without any, it stays without, so that no snapshot is deleted unasked.
    #[must_use]
    pub fn with_default_retention(mut self, is_named: bool, jobs: &BackupJobs) -> Self {
        if is_named {
            return self;
        }
        let keeps_all = |host: &JobHost| {
            let path = self.directory.join(self.file.names()[0]);
            let installed = file_text(host.services.contents(&path).unwrap_or_default());
            is_ours(&installed) && !installed.contains("--keep-")
        };
        self.job.retention = retention(if jobs.hosts.iter().any(keeps_all) {
            KeepSpec::default()
        } else {
            KeepSpec::USUAL
        });
        self
    }

    /// Returns what this machine gets as a host outside the cluster.
    ///
    /// # Errors
    /// A setting can't be written into the files.
    pub fn for_this_machine(
        &self,
        jobs: &BackupJobs,
    ) -> Result<Vec<InstallRequest>, ScheduleError> {
        ensure_usable_credentials(self, jobs)?;
        jobs.hosts
            .iter()
            .map(|host| self.request(host, None, Sha256::default()))
            .collect()
    }

    /// Returns the files that a member's job may be given by the operator's machine.
    pub fn provided_files(&self) -> Vec<PathBuf> {
        let store = &self.job.store;
        let variables = (self.file == JobFile::Systemd).then_some(&self.environment_file);
        let named = store.ca.iter().chain(&store.credentials).chain(variables);
        named.map(|path| absolute(path)).collect()
    }

    /// Returns the paths that the collector has to look for on a member's host.
    pub fn named_paths(&self, spec: &ClusterSpec, name: &NodeName) -> BTreeSet<PathBuf> {
        let certificates = tls_candidates(spec, name, &self.job.etcd)
            .into_iter()
            .flatten();
        certificates.chain(self.provided_files()).collect()
    }

    /// Returns what each of the `chosen` nodes gets.
    ///
    /// # Errors
    /// `schedule-file-missing`, or a setting that can't be written into the files.
    pub fn for_members(
        &self,
        spec: &ClusterSpec,
        chosen: &[&MemberSpec],
        jobs: &BackupJobs,
    ) -> Result<Vec<InstallRequest>, ScheduleError> {
        ensure_usable_credentials(self, jobs)?;
        let sharing = if self.is_declared {
            spec.backup_hosts()
        } else {
            chosen.to_vec()
        };
        let is_shared = sharing.len() > 1 && self.job.uses_store();
        let mut requests = Vec::new();
        for member in chosen {
            let host = job_host(jobs, &member.name)?;
            let index = sharing.iter().position(|it| it.name == member.name);
            let share = index
                .filter(|_| is_shared)
                .and_then(|index| Share::new(index + 1, sharing.len()));
            let mut own = self.clone();
            let mut files = HostFiles::new(jobs, host);
            own.use_etcd_of(spec, &files)?;
            own.provide_files(&mut files)?;
            own.job.carried = jobs.carried.as_ref().map(|archive| archive.path.clone());
            let lacking = jobs
                .carried
                .iter()
                .find(|archive| !host.services.files.contains_key(&archive.path));
            requests.push(InstallRequest {
                copies: files.copies,
                new_archive: lacking.and_then(|archive| archive.file.clone()),
                ..own.request(host, Some(Member { spec, share }), files.digest)?
            });
        }
        Ok(requests)
    }

    /// Refuses unless hosts that have nothing of a cluster yet can get the files for the store.
    pub(crate) fn check_bare_hosts(
        &self,
        spec: &ClusterSpec,
        jobs: &BackupJobs,
    ) -> Result<(), ScheduleError> {
        ensure_usable_credentials(self, jobs)?;
        for member in spec.backup_hosts() {
            let mut files = HostFiles::new(jobs, job_host(jobs, &member.name)?);
            self.clone().provide_files(&mut files)?;
        }
        Ok(())
    }

    /// Gives the job the cluster's endpoints, and the certificates that its host has.
    fn use_etcd_of(
        &mut self,
        spec: &ClusterSpec,
        files: &HostFiles<'_>,
    ) -> Result<(), ScheduleError> {
        self.job.config = None;
        let etcd = &mut self.job.etcd;
        if etcd.endpoints.is_empty() {
            etcd.endpoints = spec.etcd_members().map(|it| spec.client_url(it)).collect();
        }
        if etcd.endpoints.iter().any(|it| it.0.scheme == Scheme::Https) {
            [etcd.cacert, etcd.cert, etcd.key] = files.etcd_tls(spec, etcd)?.map(Some);
        }
        Ok(())
    }

    /// Rewrites the settings of the store to use files that the host has or will get.
    fn provide_files(&mut self, files: &mut HostFiles<'_>) -> Result<(), ScheduleError> {
        files.may_use_copy = self.is_declared;
        let job = &mut self.job;
        let needs_credentials = job.uses_store() && job.store.credentials.is_none();
        let (missing_file, no_credentials) = if self.is_declared {
            (
                "put the file there, or correct its path under backup.store in the cluster file",
                "put the store's credentials into a file on this machine, which is copied to the \
                 hosts, and name it as backup.store.credentials in the cluster file",
            )
        } else {
            (
                "name a file that exists",
                "give the job its credentials in a file on this machine, which is copied to the \
                 hosts: --s3-credentials FILE, or --environment-file FILE",
            )
        };
        let [ca_name, credentials_name, environment_name] = COPIED_NAMES;
        let store = &mut job.store;
        for (path, name) in [
            (&mut store.ca, ca_name),
            (&mut store.credentials, credentials_name),
        ] {
            if let Some(path) = path {
                *path = files.provide(path, name, missing_file)?;
            }
        }
        if self.file == JobFile::Systemd {
            if needs_credentials {
                files.ensure_no_export(&self.environment_file)?;
            }
            match files.provide(&self.environment_file, environment_name, no_credentials) {
                Ok(provided) => self.environment_file = provided,
                Err(ScheduleError::Refused(_)) if !needs_credentials => {}
                Err(other) => return Err(other),
            }
        }
        Ok(())
    }

    /// `copied` is the digest of the files that are copied to the host.
    fn request(
        &self,
        host: &JobHost,
        member: Option<Member<'_>>,
        copied: Sha256,
    ) -> Result<InstallRequest, ScheduleError> {
        let (job, is_unit) = (&self.job, self.file == JobFile::Systemd);
        let mut command = self.command(host, "run", member)?;
        if self.file == JobFile::StaticPod {
            command.extend([
                "--metrics-listen".to_owned(),
                self.metrics_listen.to_string(),
            ]);
        } else {
            command.push("--once".to_owned());
        }
        let status_file = match self.file {
            JobFile::CronJob => None,
            JobFile::Systemd => Some(add_status_file(&mut command, Sha256::default())),
            // A pod reads credentials when it starts, so new ones must change its manifest.
            JobFile::StaticPod => Some(add_status_file(&mut command, copied)),
        };
        let mut follower = None;
        if self.is_continuous {
            let mut command = self.command(host, "follow", member)?;
            let status_file = add_status_file(&mut command, Sha256::default());
            follower = Some(Follower {
                command,
                status_file,
            });
        }
        // PrivateTmp=yes gives a unit both; a pod has an emptyDir.
        let temporary: &[&str] = if is_unit {
            &["/tmp", "/var/tmp"]
        } else {
            &["/var/tmp"]
        };
        let mut write = job.write_directories(temporary);
        // A pod needs it for its lock and its records.
        write.extend((!is_unit).then(|| HOST_STATE.into()));
        let (cadence, listen) = (job.cadence()?, self.metrics_listen);
        Ok(InstallRequest {
            name: host.name.clone(),
            root: host.root.clone(),
            file: self.file,
            job: SnapshotJob {
                command,
                image: self.image.clone().unwrap_or_default(),
                on_calendar: cadence.on_calendar(),
                cron: cadence.cron(),
                jitter_seconds: job.jitter.as_secs(),
                read: job.read_directories(),
                write,
                write_foreign: job.metrics_directory().into_iter().collect(),
                has_time_zone: self.has_time_zone,
                environment_file: self.environment_file.clone(),
                secret: self.secret.clone(),
                metrics: Some((listen.ip().to_string(), listen.port())),
                limits: ResourceList::default(),
                is_declared: self.is_declared,
            },
            directory: self.directory.clone(),
            copies: Vec::new(),
            status_file,
            follower,
            carried: job.carried.clone(),
            new_archive: None,
        })
    }

    /// Returns the part of the command line that the job and the follower share.
    fn command(
        &self,
        host: &JobHost,
        verb: &str,
        member: Option<Member<'_>>,
    ) -> Result<Vec<String>, ScheduleError> {
        let program = match &self.binary {
            Some(binary) => binary.clone(),
            None if self.file == JobFile::Systemd => host.usual_program.display().to_string(),
            None => "etcdha".to_owned(),
        };
        let mut command = vec![program];
        command.extend(["snapshot", "schedule", verb].map(str::to_owned));
        command.extend(self.job.args()?);
        if let Some(Member { spec, share }) = member {
            command.extend(["--cluster-name".to_owned(), spec.name.clone()]);
            if let Some(share) = share {
                command.extend(["--share".to_owned(), share.to_string()]);
            }
        }
        Ok(command)
    }

    /// Returns a sentence that says where the snapshots go.
    pub fn describe(&self) -> String {
        let places = self.job.places().map(|place| match place {
            SnapshotLocation::Path(path) => format!("{} on the job's own host", path.display()),
            SnapshotLocation::Object(_) => place.to_string(),
        });
        let rules = self.job.retention;
        let rules = [
            (rules.last, "last"),
            (rules.hourly, "hourly"),
            (rules.daily, "daily"),
            (rules.weekly, "weekly"),
        ];
        let rules = rules.iter().filter(|(count, _)| *count > 0);
        let rules = Vec::from_iter(rules.map(|(count, rule)| format!("{count} {rule}")));
        let mut text = format!(
            "Snapshots are saved to {}.",
            Vec::from_iter(places).join(" and ")
        );
        if !rules.is_empty() {
            text += &format!(
                " Older ones there are deleted, except for: {}.",
                rules.join(", ")
            );
        }
        text
    }

    /// Returns what the operator should know about these settings before they are installed.
    pub fn warnings(&self) -> Vec<String> {
        let (job, mut warnings) = (&self.job, Vec::new());
        let (keep, recipient) = if self.is_declared {
            ("backup.keep", "backup.recipients")
        } else {
            ("--keep-last", "--recipient")
        };
        if job.retention.is_empty() && job.places().any(|place| place.path().is_some()) {
            warnings.push(format!(
                "No snapshot is ever deleted, so the job will fail when its disk is nearly full. \
                 Set {keep}."
            ));
        }
        if job.store.credentials.is_some() && job.places().all(|place| place.path().is_some()) {
            warnings.push(
                "The store's settings have no effect, because no location begins with s3://."
                    .to_owned(),
            );
        }
        warnings.extend(match self.file {
            _ if job.encoding.recipients.is_empty() => Some(format!(
                "Without {recipient}, the backups are unencrypted. They lack the CAs, keys and \
                 manifests, so they can't bring back a cluster that has lost all its hosts."
            )),
            JobFile::Systemd => None,
            JobFile::StaticPod => Some(
                "A pod can't read its host, so each backup gets the CAs, keys and manifests as they \
                 are now. Install it again when they change."
                    .to_owned(),
            ),
            JobFile::CronJob => Some(
                "A CronJob can't read the CAs, keys and manifests, so its backups can't bring back \
                 a cluster that has lost all its hosts. Those of --as systemd can."
                    .to_owned(),
            ),
        });
        warnings
    }
}

/// Appends the flag for a status file that is named after the command, and returns that file.
fn add_status_file(command: &mut Vec<String>, mut digest: Sha256) -> PathBuf {
    digest.update(command.join("\0"));
    let path = status_file(&digest.finish());
    command.extend(["--status-file".to_owned(), path.display().to_string()]);
    path
}

/// Refuses a file of credentials that the job would reject.
fn ensure_usable_credentials(
    schedule: &ScheduleRequest,
    jobs: &BackupJobs,
) -> Result<(), ScheduleError> {
    let (Some(path), Some(why)) = (&schedule.job.store.credentials, &jobs.credentials_problem)
    else {
        return Ok(());
    };
    let what = format!("{} can't be used as credentials: {why}", path.display());
    let fix = "write the lines aws_access_key_id = … and aws_secret_access_key = … into it";
    Err(refused(what, fix))
}
