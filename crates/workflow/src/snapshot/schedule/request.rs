//! Turns the settings of a schedule into what each of its hosts gets.
//!
//! Invariant: a member's job reads no cluster file and uses no ssh. Endpoints, certificates and
//! the cluster's name are in its command line, and the other hosts' files in an archive beside it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::schedule::Share;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::snapshot_job::{SnapshotJob, status_file};
use etcdha_model::host::HOST_STATE;
use etcdha_model::{
    ClusterSpec, MemberSpec, NodeName, ResourceList, Scheme, Sha256, SnapshotLocation,
};
use etcdha_steps::FileToPut;
use zeroize::Zeroizing;

use super::host_files::{CARRIED_PREFIX, COPIED_NAMES, COPIES, HostFiles, ScheduleError};
use super::install::{Follower, InstallRequest, JobFile};
use super::job::JobSettings;
use crate::Cluster;
use crate::hosts::files::operator_node;
use crate::hosts::program;
use crate::snapshot::files::{CarriedFiles, FileSources};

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
    /// Returns what this machine gets as a host outside the cluster.
    ///
    /// # Errors
    /// A setting can't be written into the files.
    pub fn for_this_machine(&self) -> Result<InstallRequest, ScheduleError> {
        self.request(operator_node(), None, Sha256::default())
    }

    /// Returns what each of the `chosen` nodes gets. Those that are `joining` have no certificates
    /// yet. `cluster_file` goes into the backups, if they are encrypted.
    ///
    /// # Errors
    /// `schedule-file-missing`, or a file that can't be read.
    pub fn for_members(
        &self,
        spec: &Cluster,
        cluster_file: &Path,
        chosen: &[&MemberSpec],
        joining: &[NodeName],
    ) -> Result<Vec<InstallRequest>, ScheduleError> {
        let nodes = spec.nodes(chosen.iter().copied());
        let mut carried = None;
        if !self.job.encoding.recipients.is_empty() {
            let sources = FileSources {
                cluster: Some((spec.for_inspection(), cluster_file.to_owned())),
                carried: None,
            };
            carried = Some(self.carried(&sources, &nodes, joining)?);
        }
        let sharing = if self.is_declared {
            spec.backup_hosts()
        } else {
            chosen.to_vec()
        };
        let is_shared = sharing.len() > 1 && self.job.uses_store();
        let mut requests = Vec::new();
        for node in nodes {
            let index = sharing.iter().position(|it| it.name == node.name);
            let share = index.and_then(|index| Share::new(index + 1, sharing.len()));
            let share = share.filter(|_| is_shared);
            let (mut own, mut files) = (self.clone(), HostFiles::new(&node));
            files.is_joining = joining.contains(&node.name);
            own.adapt(spec, &mut files)?;
            own.job.carried = carried.as_ref().map(|(path, _)| path.clone());
            let HostFiles { copies, digest, .. } = files;
            let is_new = !own.is_carried_on(&node)?;
            let archive = carried.as_ref().and_then(|(_, archive)| archive.clone());
            requests.push(InstallRequest {
                copies,
                new_archive: archive.filter(|_| is_new),
                ..own.request(node, Some(Member { spec, share }), digest)?
            });
        }
        Ok(requests)
    }

    /// Refuses unless hosts that have nothing of a cluster yet can get the job's files.
    pub(crate) fn check_bare_hosts(&self, spec: &Cluster) -> Result<(), ScheduleError> {
        for node in spec.nodes(spec.backup_hosts()) {
            let mut files = HostFiles::new(&node);
            files.is_joining = true;
            self.clone().adapt(spec, &mut files)?;
        }
        Ok(())
    }

    fn is_carried_on(&self, node: &Node) -> Result<bool, ScheduleError> {
        match &self.job.carried {
            Some(path) => Ok(stat::exists(node.path(path))?),
            None => Ok(true),
        }
    }

    /// Returns the path of the archive on the hosts, and the archive if one of them lacks it.
    fn carried(
        &self,
        sources: &FileSources,
        nodes: &[Node],
        joining: &[NodeName],
    ) -> Result<(PathBuf, Option<FileToPut>), ScheduleError> {
        // A pod sees only the directories that are mounted into it.
        let mut reads_master = self.file == JobFile::Systemd;
        for node in nodes.iter().filter(|node| !joining.contains(&node.name)) {
            reads_master &= stat::exists(node.path(Component::Apiserver.manifest()))?;
        }
        let files = CarriedFiles::list(sources, &self.job.encoding.recipients, reads_master);
        let path = Path::new(COPIES).join(format!("{CARRIED_PREFIX}{:.16}.tar", files.digest));
        let mut is_everywhere = true;
        for node in nodes {
            is_everywhere &= stat::exists(node.path(&path))?;
        }
        if is_everywhere {
            return Ok((path, None));
        }
        let tar = files.encrypt().to_tar().map_err(|error| {
            ScheduleError::Invalid(format!("the cluster's files can't be archived: {error}"))
        })?;
        let archive = FileToPut {
            path: path.clone(),
            mode: 0o600,
            contents: Zeroizing::new(tar),
        };
        Ok((path, Some(archive)))
    }

    /// Rewrites the settings to use files that the host has or will get.
    fn adapt(
        &mut self,
        spec: &ClusterSpec,
        files: &mut HostFiles<'_>,
    ) -> Result<(), ScheduleError> {
        files.may_use_copy = self.is_declared;
        let job = &mut self.job;
        job.config = None;
        let needs_credentials = job.uses_store() && job.store.credentials.is_none();
        let etcd = &mut job.etcd;
        if etcd.endpoints.is_empty() {
            etcd.endpoints = spec.etcd_members().map(|it| spec.client_url(it)).collect();
        }
        if etcd.endpoints.iter().any(|it| it.0.scheme == Scheme::Https) {
            let pair = etcd.cert.take().zip(etcd.key.take());
            let found = files.etcd_tls(spec, etcd.cacert.take(), pair)?;
            [etcd.cacert, etcd.cert, etcd.key] = found.map(Some);
        }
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
        node: Node,
        member: Option<Member<'_>>,
        copied: Sha256,
    ) -> Result<InstallRequest, ScheduleError> {
        let (job, is_unit) = (&self.job, self.file == JobFile::Systemd);
        let mut command = self.command(&node, "run", member)?;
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
            let mut command = self.command(&node, "follow", member)?;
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
            node,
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
        node: &Node,
        verb: &str,
        member: Option<Member<'_>>,
    ) -> Result<Vec<String>, ScheduleError> {
        let program = match &self.binary {
            Some(binary) => binary.clone(),
            None if self.file == JobFile::Systemd => {
                program::default_path(node)?.display().to_string()
            }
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
        format!(
            "Snapshots are saved to {}.",
            Vec::from_iter(places).join(" and ")
        )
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
                "Without {recipient}, the backups lack the CAs, keys and manifests, so they can't \
                 bring back a cluster that has lost all masters."
            )),
            JobFile::Systemd => None,
            JobFile::StaticPod => Some(
                "A pod can't read its host, so each backup gets the CAs, keys and manifests as they \
                 are now. Install it again when they change."
                    .to_owned(),
            ),
            JobFile::CronJob => Some(
                "A CronJob can't read the CAs, keys and manifests, so its backups can't bring back \
                 a cluster that has lost all masters. Those of --as systemd can."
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
