//! What a job does and when: the flags that `install` writes into files and `run` reads.

use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_backup::save::SaveRequest;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_clients::s3::S3Access;
use etcdha_formats::snapshot::schedule::Cadence;
use etcdha_model::{SnapshotLocation, TimeOfDay, parse_duration};
use etcdha_planner::commands::schedule::{JobAccess, JobSettings, default_jitter};
use etcdha_workflow::snapshot::files::FileSources;

use crate::cli::args::EtcdArgs;
use crate::cli::change::StateArgs;
use crate::cli::error::CliError;
use crate::cli::session::Session;
use crate::cli::snapshot::pack_args::PackArgs;
use crate::cli::snapshot::prune::KeepArgs;
use crate::cli::snapshot::save::{file_sources, request_for};
use crate::cli::snapshot::store_args::{StoreArgs, location_parser};
use crate::cli::{cluster_source, etcd};

/// The flags that `install` has always written into a job, even with their default values.
const WRITTEN_BY_INSTALL: [&str; 4] = ["every", "at", "jitter", "timeout"];

/// The arguments of a job that runs.
#[derive(Args, Clone, Debug)]
pub(super) struct JobArgs {
    /// A directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "LOCATION", value_parser = location_parser())]
    pub(super) place: SnapshotLocation,

    /// Archive with the encrypted files of the other hosts, as the installation has left it; they
    /// go into each backup
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    carried_files: Option<PathBuf>,

    #[command(flatten)]
    options: JobOptions,
}

impl Deref for JobArgs {
    type Target = JobOptions;

    fn deref(&self) -> &JobOptions {
        &self.options
    }
}

/// The flags of a job that `install` takes, too.
#[derive(Args, Clone, Debug)]
pub(super) struct JobOptions {
    /// Put a copy into this directory or s3://BUCKET/PREFIX, too; may be repeated
    #[arg(long, value_name = "LOCATION", value_parser = location_parser(), help_heading = "Target")]
    pub(super) to: Vec<SnapshotLocation>,

    /// Interval between snapshots; must divide an hour or a day evenly
    #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = parse_duration, help_heading = "When")]
    pub(super) every: Duration,

    /// First time of the day, UTC
    #[arg(long, value_name = "HH:MM", default_value = "00:00", value_parser = Cadence::time_of_day, help_heading = "When")]
    at: u32,

    /// Delay each run by a random time up to this, so that hosts don't start together [default: 5m,
    /// at most half of --every]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "When")]
    pub(super) jitter: Option<Duration>,

    /// File for node_exporter's textfile collector, replaced after each run
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub(super) metrics_file: Option<PathBuf>,

    #[command(flatten)]
    pub(super) keep: KeepArgs,
    #[command(flatten)]
    pub(super) pack: PackArgs,
    #[command(flatten)]
    pub(super) etcd: EtcdArgs,
    #[command(flatten)]
    pub(super) store: StoreArgs,
    #[command(flatten)]
    pub(super) state: StateArgs,
}

impl JobOptions {
    /// Returns when the job runs.
    ///
    /// # Errors
    /// The interval does not divide an hour or a day evenly. Exit 2.
    pub(super) fn cadence(&self) -> Result<Cadence, CliError> {
        Cadence::new(self.every, self.at)
            .map_err(|error| CliError::usage(format!("--every: {error}")))
    }

    /// Returns the maximum random delay.
    ///
    /// # Errors
    /// The jitter is not shorter than the interval. Exit 2.
    pub(super) fn jitter(&self) -> Result<Duration, CliError> {
        let jitter = self.jitter.unwrap_or(default_jitter(self.every));
        if jitter >= self.every {
            let error = CliError::usage("--jitter: expected less than --every");
            return Err(error.found(format!("{jitter:?}")));
        }
        Ok(jitter)
    }

    /// Returns the settings of a job that saves to `place`.
    ///
    /// # Errors
    /// A flag is invalid, or is a secret, which must not be written to a widely readable file. Exit 2.
    pub(super) fn settings(&self, place: SnapshotLocation) -> Result<JobSettings, CliError> {
        self.cadence()?;
        Ok(JobSettings {
            place,
            copies: self.to.clone(),
            every: self.every,
            at: TimeOfDay(self.at),
            etcd: self.access()?,
            jitter: self.jitter()?,
            metrics_file: self.metrics_file.clone(),
            retention: self.keep.retention(),
            encoding: self.pack.packing()?,
            scratch: self.pack.scratch.clone(),
            config: None,
            store: self.store.settings(),
            carried: None,
        })
    }

    /// Returns how the job reaches etcd.
    ///
    /// # Errors
    /// There is a password. Exit 2.
    pub(super) fn access(&self) -> Result<JobAccess, CliError> {
        let etcd = &self.etcd;
        if etcd.user.is_some() {
            return Err(
                CliError::usage("--user or ETCDHA_USER is set, and etcdha writes no password into a job")
                    .fix("run this without it. Before that, put ETCDHA_USER=NAME:PASSWORD into /etc/etcdha/snapshot.env on each host, with mode 0600, or into the Secret of a CronJob"),
            );
        }
        Ok(JobAccess {
            endpoints: etcd.endpoints.iter().map(|it| it.url.clone()).collect(),
            cacert: etcd.cacert.clone(),
            cert: etcd.cert.clone(),
            key: etcd.key.clone(),
            timeout: etcd.timeout.timeout,
        })
    }
}

impl JobArgs {
    /// Returns all destinations.
    pub(super) fn places(&self) -> impl Iterator<Item = &SnapshotLocation> {
        [&self.place].into_iter().chain(&self.to)
    }

    /// Returns the connection settings and the save request, whose time is set for each run. With a
    /// `cluster_name`, no cluster file is read.
    ///
    /// # Errors
    /// As `snapshot save`.
    pub(super) fn resolve(
        &self,
        session: &Session,
        cluster_name: Option<&str>,
    ) -> Result<(ClusterAccess, SaveRequest), CliError> {
        let spec = match cluster_name {
            Some(_) => None,
            None => cluster_source::load_optional(session)?,
        };
        let access = etcd::access(&self.etcd, spec.as_ref())?;
        let store = match spec {
            Some(_) => self.store.completed(session, self.places()),
            None => self.store.clone(),
        };
        // `install` has decided on the encryption already, and the jobs of earlier releases must go on.
        let is_set = |flag: &&str| session.run.request().has_option(flag);
        let encoding = if WRITTEN_BY_INSTALL.iter().all(is_set) {
            self.pack.packing()?
        } else {
            let declared = spec.as_ref().and_then(|it| it.backup.as_ref());
            self.pack.packing_for(self.places(), declared)?
        };
        // The trailing slash makes it a directory, whether or not it exists.
        let usual = request_for(spec.as_ref(), self.place.join(""), encoding, session)?;
        let request = SaveRequest {
            copies: self.to.clone(),
            hosts: FileSources {
                carried: self.carried_files.clone(),
                ..file_sources(spec.as_ref(), session)?
            }
            .reader(),
            scratch: self.pack.scratch.clone(),
            spares_etcd: true,
            store: store.access(self.places())?.map(S3Access::unattended),
            cluster_name: cluster_name
                .map(str::to_owned)
                .or(usual.cluster_name.clone()),
            ..usual
        };
        Ok((access, request))
    }
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        job: JobArgs,
    }

    fn parse(args: impl IntoIterator<Item = String>) -> JobArgs {
        let args = ["job".to_owned()].into_iter().chain(args);
        Line::try_parse_from(args).unwrap().job
    }

    #[test]
    fn every_flag_reaches_the_job() {
        let line = "/b --to s3://bucket/prod --every 5m --at 02:31 --jitter 10s --metrics-file /m/e.prom \
            --keep-last 1 --keep-hourly 2 --keep-daily 3 --keep-weekly 4 --compress zstd:19 --scratch /s \
            --recipient age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p \
            --endpoints https://10.0.0.11:2379,https://10.0.0.12:2379 --cacert /ca --cert /c --key /k \
            --timeout 1500ms --s3-endpoint https://s3.example --s3-region r --s3-style host \
            --s3-ca /s3ca --s3-credentials /s3 --carried-files /f.tar";
        // Not passed on: a secret is refused, recipients are inlined, an installed job needs no
        // permission to go without them, and it uses its host's state directory.
        let apart = ["user", "recipients-file", "unencrypted", "state-dir"];
        let command = Line::command();
        for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
            let is_tested = line.contains(&format!("--{flag} "));
            assert!(is_tested || apart.contains(&flag), "--{flag}");
        }
        let job = parse(line.split_whitespace().map(str::to_owned));
        let mut settings = job.settings(job.place.clone()).unwrap();
        settings.carried.clone_from(&job.carried_files);
        let read_back = parse(settings.args().unwrap());
        assert_eq!(format!("{read_back:?}"), format!("{job:?}"));
    }

    #[test]
    fn the_default_jitter_fits_the_shortest_interval() {
        for (every, seconds) in [("5m", 150), ("10m", 300), ("6h", 300)] {
            let job = parse(["/b", "--every", every].map(str::to_owned));
            assert_eq!(job.jitter().unwrap().as_secs(), seconds);
        }
    }
}
