//! What a job does and when: the flags that `install` writes into files and `run` reads.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::schedule::Cadence;
use etcdha_model::{SnapshotLocation, parse_duration};
use etcdha_workflow::snapshot::save::SaveRequest;
use jiff::Timestamp;

use crate::cli::args::EtcdArgs;
use crate::cli::change::StateArgs;
use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::etcd;
use crate::cli::session::Session;
use crate::cli::snapshot::pack_args::PackArgs;
use crate::cli::snapshot::prune::KeepArgs;
use crate::cli::snapshot::store_args::{AddressingStyle, StoreArgs, location_parser};

const DEFAULT_JITTER: Duration = Duration::from_secs(300);

/// The flags of a snapshot job.
#[derive(Args, Clone, Debug)]
pub(super) struct JobArgs {
    /// A directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "LOCATION", value_parser = location_parser())]
    pub(super) place: SnapshotLocation,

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

impl JobArgs {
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
        let jitter = self.jitter.unwrap_or(DEFAULT_JITTER.min(self.every / 2));
        if jitter >= self.every {
            let error = CliError::usage("--jitter: expected less than --every");
            return Err(error.found(format!("{jitter:?}")));
        }
        Ok(jitter)
    }

    /// True if one of the destinations is in an S3 store.
    pub(super) fn uses_store(&self) -> bool {
        self.places().any(|place| place.path().is_none())
    }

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
        let request = SaveRequest {
            // The trailing slash makes it a directory, whether or not it exists.
            location: self.place.join(""),
            copies: self.to.clone(),
            encoding: self.pack.packing()?,
            scratch: self.pack.scratch.clone(),
            store: self.store.access(self.places())?,
            endpoint: None,
            cluster_name: spec
                .map(|it| it.spec.name)
                .or(cluster_name.map(str::to_owned)),
            now: Timestamp::now(),
        };
        Ok((access, request))
    }

    /// Converts these flags back into command line arguments. Paths become absolute.
    ///
    /// # Errors
    /// The flags include a secret, which must not be written to a widely readable file. Exit 2.
    pub(super) fn args(&self, config: Option<&Path>) -> Result<Vec<String>, CliError> {
        if self.etcd.user.is_some() {
            return Err(
                CliError::usage("--user or ETCDHA_USER is set, and etcdha writes no password into a job")
                    .fix("run this without it. Before that, put ETCDHA_USER=NAME:PASSWORD into /etc/etcdha/snapshot.env on each host, with mode 0600, or into the Secret of a CronJob"),
            );
        }
        let mut args = ArgList::default();
        args.place(&self.place)?;
        for copy in &self.to {
            args.0.push("--to".to_owned());
            args.place(copy)?;
        }
        args.flag("--every", Some(format!("{}m", self.every.as_secs() / 60)));
        args.flag(
            "--at",
            Some(format!("{:02}:{:02}", self.at / 60, self.at % 60)),
        );
        args.flag("--jitter", Some(duration(self.jitter()?)));
        args.file("--metrics-file", self.metrics_file.as_deref())?;
        for (name, count) in self.keep.rules() {
            args.flag(name, (count > 0).then_some(count));
        }
        args.flag("--compress", self.pack.compress);
        for recipient in self.pack.packing()?.recipients {
            args.flag("--recipient", Some(recipient));
        }
        args.file("--scratch", self.pack.scratch.as_deref())?;
        args.file("--config", config)?;
        let endpoints: Vec<_> = self
            .etcd
            .endpoints
            .iter()
            .map(|endpoint| endpoint.url.to_string())
            .collect();
        args.flag(
            "--endpoints",
            (!endpoints.is_empty()).then(|| endpoints.join(",")),
        );
        args.file("--cacert", self.etcd.cacert.as_deref())?;
        args.file("--cert", self.etcd.cert.as_deref())?;
        args.file("--key", self.etcd.key.as_deref())?;
        args.flag("--timeout", Some(duration(self.etcd.timeout.timeout)));
        // The job won't have this shell's variables.
        if self.uses_store() {
            args.flag("--s3-endpoint", self.store.endpoint());
            args.flag("--s3-region", self.store.region());
        }
        args.flag(
            "--s3-style",
            self.store.s3_style.map(|style| match style {
                AddressingStyle::Path => "path",
                AddressingStyle::Host => "host",
            }),
        );
        args.file("--s3-ca", self.store.s3_ca.as_deref())?;
        args.file("--s3-credentials", self.store.s3_credentials.as_deref())?;
        Ok(args.0)
    }

    /// Returns the directories of the files that a pod must be able to read.
    pub(super) fn read_directories(&self, config: Option<&Path>) -> Vec<PathBuf> {
        let named = [
            &self.etcd.cacert,
            &self.etcd.cert,
            &self.etcd.key,
            &self.store.s3_ca,
            &self.store.s3_credentials,
            &config.map(Path::to_owned),
        ];
        let mut found: Vec<_> = named
            .into_iter()
            .flatten()
            .filter_map(|file| std::path::absolute(file).ok()?.parent().map(Path::to_owned))
            .collect();
        if self.etcd.cacert.is_none() {
            found.push("/etc/kubernetes/pki/etcd".into());
        }
        found.sort();
        found.dedup();
        found
    }

    /// Returns the directories that the job writes snapshots to, except its private temporary ones.
    pub(super) fn write_directories(&self, private_dirs: &[&str]) -> Vec<PathBuf> {
        let scratch = self
            .pack
            .scratch
            .as_deref()
            .and_then(|path| std::path::absolute(path).ok());
        let scratch = scratch.filter(|path| !private_dirs.iter().any(|own| path == Path::new(own)));
        let places = self.places().filter_map(SnapshotLocation::path);
        let mut found: Vec<_> = places.map(Path::to_owned).chain(scratch).collect();
        found.sort();
        found.dedup();
        found
    }

    /// Returns the directory of the metrics file, unless it is one of the destinations.
    pub(super) fn metrics_directory(&self) -> Option<PathBuf> {
        let file = std::path::absolute(self.metrics_file.as_deref()?).ok()?;
        let directory = file.parent()?;
        let mut places = self.places().filter_map(SnapshotLocation::path);
        (!places.any(|place| place == directory)).then(|| directory.to_owned())
    }
}

#[derive(Default)]
struct ArgList(Vec<String>);

impl ArgList {
    fn flag(&mut self, name: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.0.extend([name.to_owned(), value.to_string()]);
        }
    }

    fn file(&mut self, name: &str, path: Option<&Path>) -> Result<(), CliError> {
        let path = path.map(absolute).transpose()?;
        self.flag(name, path);
        Ok(())
    }

    fn place(&mut self, place: &SnapshotLocation) -> Result<(), CliError> {
        self.0.push(match place {
            SnapshotLocation::Path(path) => absolute(path)?,
            object @ SnapshotLocation::Object(_) => object.to_string(),
        });
        Ok(())
    }
}

fn duration(duration: Duration) -> String {
    if duration.subsec_nanos() == 0 {
        return format!("{}s", duration.as_secs());
    }
    format!("{}ms", duration.as_millis().max(1))
}

fn absolute(path: &Path) -> Result<String, CliError> {
    let path = std::path::absolute(path)
        .map_err(|error| CliError::failed(format!("find {}", path.display())).cause(&error))?;
    let shown = path.display().to_string();
    path.into_os_string().into_string().map_err(|_| {
        CliError::usage(format!(
            "{shown} is not text, and can't be written into a file"
        ))
    })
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
            --s3-ca /s3ca --s3-credentials /s3";
        // Not passed on: a secret is refused, recipients are inlined, and the job uses its host's
        // state directory.
        let apart = ["user", "recipients-file", "state-dir"];
        let command = Line::command();
        for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
            let is_tested = line.contains(&format!("--{flag} "));
            assert!(is_tested || apart.contains(&flag), "--{flag}");
        }
        let job = parse(line.split_whitespace().map(str::to_owned));
        let read_back = parse(job.args(None).unwrap());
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
