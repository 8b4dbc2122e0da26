//! The settings of a job, and the flags of `snapshot schedule run` that express them.
//!
//! Invariant: the same settings give the same flags in every release, so that an unchanged schedule
//! is not installed again.

use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_formats::snapshot::Retention;
use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_model::{
    AddressingStyle, Cadence, ClientUrl, KeepSpec, SnapshotLocation, StoreSpec, TimeOfDay,
};

use super::host_files::ScheduleError;

/// What a job does, and when.
#[derive(Clone, Debug)]
pub struct JobSettings {
    pub place: SnapshotLocation,
    /// Further destinations.
    pub copies: Vec<SnapshotLocation>,
    pub every: Duration,
    pub at: TimeOfDay,
    /// The longest random delay of a run.
    pub jitter: Duration,
    pub metrics_file: Option<PathBuf>,
    pub retention: Retention,
    pub encoding: PackOptions,
    pub scratch: Option<PathBuf>,
    /// The cluster file, for a job that is not on one of its hosts.
    pub config: Option<PathBuf>,
    pub etcd: JobAccess,
    pub store: StoreSpec,
    /// The archive with the files of the other hosts.
    pub carried: Option<PathBuf>,
}

/// How a job reaches etcd. What is missing is looked up on its host.
#[derive(Clone, Debug)]
pub struct JobAccess {
    pub endpoints: Vec<ClientUrl>,
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub timeout: Duration,
}

/// Returns the longest random delay for an interval, unless the operator names one.
pub fn default_jitter(every: Duration) -> Duration {
    Duration::from_secs(300).min(every / 2)
}

pub(super) fn retention(keep: KeepSpec) -> Retention {
    Retention {
        last: keep.last,
        hourly: keep.hourly,
        daily: keep.daily,
        weekly: keep.weekly,
    }
}

impl JobSettings {
    pub(super) fn cadence(&self) -> Result<Cadence, ScheduleError> {
        Cadence::new(self.every, self.at.0).map_err(|it| ScheduleError::Invalid(it.to_string()))
    }

    /// Returns true if one of the destinations is in an S3 store.
    pub fn uses_store(&self) -> bool {
        self.places().any(|place| place.path().is_none())
    }

    pub(super) fn places(&self) -> impl Iterator<Item = &SnapshotLocation> {
        [&self.place].into_iter().chain(&self.copies)
    }

    /// Returns the command line arguments. Paths become absolute.
    ///
    /// # Errors
    /// A path is not text.
    pub fn args(&self) -> Result<Vec<String>, ScheduleError> {
        let mut args = ArgList::default();
        args.place(&self.place)?;
        for copy in &self.copies {
            args.0.push("--to".to_owned());
            args.place(copy)?;
        }
        args.flag("--every", Some(format!("{}m", self.every.as_secs() / 60)));
        args.flag("--at", Some(self.at));
        args.flag("--jitter", Some(duration(self.jitter)));
        args.file("--metrics-file", self.metrics_file.as_deref())?;
        for (name, count) in [
            ("--keep-last", self.retention.last),
            ("--keep-hourly", self.retention.hourly),
            ("--keep-daily", self.retention.daily),
            ("--keep-weekly", self.retention.weekly),
        ] {
            args.flag(name, (count > 0).then_some(count));
        }
        args.flag("--compress", self.encoding.compression);
        for recipient in &self.encoding.recipients {
            args.flag("--recipient", Some(recipient));
        }
        args.file("--scratch", self.scratch.as_deref())?;
        args.file("--config", self.config.as_deref())?;
        let (etcd, store) = (&self.etcd, &self.store);
        let endpoints: Vec<_> = etcd.endpoints.iter().map(ToString::to_string).collect();
        let endpoints = (!endpoints.is_empty()).then(|| endpoints.join(","));
        args.flag("--endpoints", endpoints);
        args.file("--cacert", etcd.cacert.as_deref())?;
        args.file("--cert", etcd.cert.as_deref())?;
        args.file("--key", etcd.key.as_deref())?;
        args.flag("--timeout", Some(duration(etcd.timeout)));
        if self.uses_store() {
            args.flag("--s3-endpoint", store.endpoint.as_ref());
            args.flag("--s3-region", store.region.as_ref());
        }
        args.flag("--s3-style", store.style.map(AddressingStyle::as_str));
        args.file("--s3-ca", store.ca.as_deref())?;
        args.file("--s3-credentials", store.credentials.as_deref())?;
        args.file("--carried-files", self.carried.as_deref())?;
        Ok(args.0)
    }

    /// Returns the directories of the files that a pod must be able to read.
    pub(super) fn read_directories(&self) -> Vec<PathBuf> {
        let named = [
            &self.etcd.cacert,
            &self.etcd.cert,
            &self.etcd.key,
            &self.store.ca,
            &self.store.credentials,
            &self.config,
            &self.carried,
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
        let scratch = self.scratch.as_deref();
        let scratch = scratch.and_then(|path| std::path::absolute(path).ok());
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

    fn file(&mut self, name: &str, path: Option<&Path>) -> Result<(), ScheduleError> {
        let path = path.map(absolute).transpose()?;
        self.flag(name, path);
        Ok(())
    }

    fn place(&mut self, place: &SnapshotLocation) -> Result<(), ScheduleError> {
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

fn absolute(path: &Path) -> Result<String, ScheduleError> {
    let path = std::path::absolute(path).map_err(|error| {
        ScheduleError::Invalid(format!("{} can't be found: {error}", path.display()))
    })?;
    let shown = path.display().to_string();
    path.into_os_string().into_string().map_err(|_| {
        ScheduleError::Invalid(format!(
            "{shown} is not text, and can't be written into a file"
        ))
    })
}
