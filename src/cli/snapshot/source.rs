//! Flags and code for opening a snapshot, shared by all commands that read one.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::packing::UnpackError;
use etcdha_formats::snapshot::segments::At;
use etcdha_model::{RefusalId, SnapshotLocation, some_of};
use etcdha_workflow::snapshot;
use etcdha_workflow::snapshot::files::OpenedFiles;
use etcdha_workflow::snapshot::inspect::COPY_INSTEAD;
use etcdha_workflow::snapshot::source::{Source, SourceError, SourceProgress, SourceRequest};
use etcdha_workflow::snapshot::store::{
    SnapshotListing, StoredSnapshot, list_snapshots, list_with_segments,
};
use jiff::Timestamp;

use super::list::{list_error, warn_of_future_dates};
use super::moment;
use super::store_args::{self, StoreArgs};
use crate::cli::error::CliError;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, Progress, bytes, sanitize};
use crate::cli::runtime::block_on;

/// The snapshot, and the flags for reading one that is compressed, encrypted or in a store.
#[derive(Args, Clone, Debug)]
pub(super) struct SourceArgs {
    /// A snapshot or a copy of a member's database, as a file or s3://BUCKET/KEY; it may be
    /// compressed or encrypted. A directory or s3://BUCKET/PREFIX/ stands for its newest snapshot
    #[arg(value_name = "FILE", required = true, value_parser = store_args::read_location_parser())]
    file: Option<SnapshotLocation>,

    /// The moment of a continuous backup to use: a time such as 2026-02-03T14:05:00Z, a revision,
    /// or latest
    // ETCDHA_AT is the time of day of a schedule.
    #[arg(
        long,
        value_name = "MOMENT",
        env = "ETCDHA_AT_MOMENT",
        help_heading = "Target"
    )]
    at: Option<At>,

    #[command(flatten)]
    unpack: UnpackArgs,
    #[command(flatten)]
    pub(super) store: StoreArgs,
}

/// Flags for reading a compressed or encrypted snapshot.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Compressed or encrypted snapshots")]
struct UnpackArgs {
    /// Secret key that the snapshot is encrypted to, from snapshot keygen; mode 0600
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,

    /// Temporary directory for the unpacked snapshot [default: $TMPDIR, else /var/tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl SourceArgs {
    pub(super) fn has_identity(&self) -> bool {
        self.unpack.identity.is_some()
    }

    pub(super) fn has_moment(&self) -> bool {
        self.at.is_some()
    }

    /// Only `restore --files-only` may be given no location.
    pub(super) fn location(&self) -> Result<&SnapshotLocation, CliError> {
        let missing = || CliError::usage("no backup is named");
        self.file.as_ref().ok_or_else(missing)
    }

    fn request(&self) -> Result<SourceRequest, CliError> {
        Ok(SourceRequest {
            location: self.location()?.clone(),
            store: self.store.access([self.location()?])?,
            identity: self.unpack.identity.clone(),
            scratch: self.unpack.scratch.clone(),
        })
    }
}

/// Why a snapshot could not be opened. Damage counts as a problem found (exit 5), not a failure.
pub(super) struct OpenError {
    pub(super) error: CliError,
    pub(super) is_damage: bool,
}

impl OpenError {
    /// Ends the command. Damage is printed and gives exit 5.
    ///
    /// # Errors
    /// The error itself, unless the snapshot is damaged.
    pub(super) fn end(self, output: &Output) -> Result<ExitCode, CliError> {
        if !self.is_damage {
            return Err(self.error);
        }
        output.error(&self.error);
        Ok(ExitCode::Problems)
    }
}

impl OpenError {
    /// Converts to an error. Damage gets the exit code of `snapshot verify`.
    pub(super) fn into_cli_error(self) -> CliError {
        if self.is_damage {
            self.error.as_invalid_input(RefusalId::SnapshotDamaged)
        } else {
            self.error
        }
    }
}

impl From<CliError> for OpenError {
    fn from(error: CliError) -> Self {
        let is_damage = false;
        Self { error, is_damage }
    }
}

/// Opens the snapshot, showing progress if it has to be fetched, decoded or built.
pub(super) fn open(args: &SourceArgs, output: &Output) -> Result<Source, OpenError> {
    open_or(args, None, output)
}

/// Like [`open`], but a directory stands for the latest moment of its continuous backup.
pub(super) fn open_latest(args: &SourceArgs, output: &Output) -> Result<Source, OpenError> {
    open_or(args, Some(At::Latest), output)
}

/// `default` is the moment that a directory stands for; without one, it is the newest snapshot.
fn open_or(args: &SourceArgs, default: Option<At>, output: &Output) -> Result<Source, OpenError> {
    let mut request = args.request()?;
    match (is_directory(&request.location), args.at) {
        (false, None) => return open_at(&request, output),
        (false, Some(at)) => return open_continued(request, at, output),
        (true, _) => {}
    }
    let at = args.at.or(default);
    let found = list(&request, at.is_some())?;
    let newest = newest(&request.location, &found, output)?;
    if let Some(at) = at.filter(|at| *at != At::Latest || may_be_continued(newest, &found)) {
        return moment::open(&request, &found, at, output);
    }
    request.location = newest.location.clone();
    output.note(format!(
        "The newest is {}.",
        sanitize(&request.location.to_string())
    ));
    open_at(&request, output)
}

fn is_directory(location: &SnapshotLocation) -> bool {
    match location {
        SnapshotLocation::Path(path) => path.is_dir(),
        SnapshotLocation::Object(object) => object.key.is_empty() || object.key.ends_with('/'),
    }
}

/// False if there are no segments. Also false if a damaged or foreign snapshot is later than all of
/// them, because it must not be passed over silently.
fn may_be_continued(newest: &StoredSnapshot, found: &SnapshotListing) -> bool {
    let mut segments = found.timelines.iter().flat_map(|it| &it.segments);
    let is_base = newest.as_base(Timestamp::now()).is_some();
    segments.any(|segment| is_base || segment.name.until > newest.taken_at)
}

/// Opens a moment from the snapshot that was named and the segments beside it.
fn open_continued(
    mut request: SourceRequest,
    at: At,
    output: &Output,
) -> Result<Source, OpenError> {
    let (file, now) = (request.location.clone(), Timestamp::now());
    request.location = match &file {
        SnapshotLocation::Path(path) => Path::new(".").join(path).with_file_name("").into(),
        SnapshotLocation::Object(object) => SnapshotLocation::Object(object.parent()),
    };
    let mut found = list(&request, true)?;
    let is_named = |one: &StoredSnapshot| one.location.name() == file.name();
    found
        .snapshots
        .retain(|one| is_named(one) && one.as_base(now).is_some());
    if found.snapshots.is_empty() {
        let what = format!("{file} is not an intact snapshot with a record, which --at needs");
        let fix = "name the directory of the backup, or its prefix with a final slash";
        return Err(CliError::usage(what).fix(fix).into());
    }
    moment::open(&request, &found, at, output)
}

/// Opens the files that were saved with a snapshot. Returns `None` if it has none.
pub(super) fn open_files(
    args: &SourceArgs,
    source: &Source,
) -> Result<Option<OpenedFiles>, OpenError> {
    open_files_at(&args.request()?, source)
}

/// Like [`open_files`], but if a directory was named, the files of an earlier snapshot in it may take
/// the place of incomplete ones.
pub(super) fn open_best_files(
    args: &SourceArgs,
    source: &Source,
    output: &Output,
) -> Result<Option<OpenedFiles>, OpenError> {
    let request = args.request()?;
    let own = open_files_at(&request, source)?;
    let recorded = source.record.as_ref().and_then(|it| it.files.as_ref());
    let missing = some_of(
        recorded
            .iter()
            .flat_map(|it| &it.missing)
            .map(String::as_str),
    );
    let may_be_replaced = !missing.is_empty() && is_directory(&request.location);
    let Some(incomplete) = own.as_ref().filter(|_| may_be_replaced) else {
        return Ok(own);
    };
    let listing = list(&request, false)?;
    let opening = snapshot::files::open_earlier(&request, &listing, source, incomplete);
    let Some((earlier, files)) = block_on(opening)? else {
        return Ok(own);
    };
    output.warn(sanitize(&format!(
        "{} was saved without {missing}. What it lacks, and the manifests or units, are taken from {}.",
        source.location.name(),
        earlier.name()
    )));
    Ok(Some(files))
}

/// Like [`open_files`], for a location that is already resolved.
pub(super) fn open_files_at(
    request: &SourceRequest,
    source: &Source,
) -> Result<Option<OpenedFiles>, OpenError> {
    let opened = block_on(snapshot::files::open(request, source))?;
    opened.map_err(|error| OpenError {
        is_damage: error.is_damage(),
        error: source_error(error),
    })
}

/// Lists a directory or a prefix.
fn list(request: &SourceRequest, with_segments: bool) -> Result<SnapshotListing, CliError> {
    let (place, store, now) = (&request.location, request.store.as_ref(), Timestamp::now());
    if let Some(data) = place.path().filter(|path| is_data_directory(path)) {
        let what = format!(
            "{} is an etcd data directory, not a snapshot",
            data.display()
        );
        return Err(CliError::usage(what).fix(COPY_INSTEAD));
    }
    let found = if with_segments {
        block_on(list_with_segments(place, store, now))?
    } else {
        block_on(list_snapshots(place, store, now))?
    };
    found.map_err(list_error)
}

/// Finds the newest snapshot of a listing. All must be of the same cluster.
fn newest<'a>(
    place: &SnapshotLocation,
    found: &'a SnapshotListing,
    output: &Output,
) -> Result<&'a StoredSnapshot, CliError> {
    warn_of_future_dates(&found.snapshots, Timestamp::now(), output);
    let Some(newest) = found.snapshots.last() else {
        return Err(CliError::failed(format!("{place} holds no snapshot"))
            .fix("name the file, or see what is there: etcdha snapshot list LOCATION"));
    };
    let foreign = found.snapshots.iter().find(|other| {
        let records = other.record.as_ref().zip(newest.record.as_ref());
        records.is_some_and(|(one, other)| !one.cluster.may_be_same_as(&other.cluster))
    });
    if let Some(foreign) = foreign {
        let names = [newest, foreign].map(|it| it.location.name()).join(" and ");
        let what = format!("{place} holds snapshots of several clusters, such as {names}");
        return Err(CliError::usage(what).fix("name the snapshot itself"));
    }
    Ok(newest)
}

/// True for `/var/lib/etcd`, and for the `member` within.
fn is_data_directory(path: &Path) -> bool {
    path.join(DATABASE).is_file() || path.join("snap/db").is_file()
}

/// Like [`open`], for a location that is already resolved.
pub(super) fn open_at(request: &SourceRequest, output: &Output) -> Result<Source, OpenError> {
    let mut shown = OpenProgress {
        output,
        place: request.location.to_string(),
        running: None,
    };
    // Run inside the runtime, which handles signals.
    let opened = block_on(snapshot::source::open(request, |opening| {
        shown.update(opening);
        !etcdha_host::interrupt::is_requested()
    }))?;
    match opened {
        Ok(source) => {
            shown.switch_to(None);
            Ok(source)
        }
        Err(error) => {
            if let Some((_, progress)) = shown.running.take() {
                progress.failed();
            }
            let is_damage = error.is_damage();
            let error = source_error(error);
            Err(OpenError { error, is_damage })
        }
    }
}

/// Shows the progress of opening a snapshot on stderr.
struct OpenProgress<'a> {
    output: &'a Output,
    place: String,
    running: Option<(&'static str, Progress)>,
}

impl OpenProgress<'_> {
    fn update(&mut self, opening: SourceProgress) {
        let (word, done, total) = match opening {
            SourceProgress::Fetched(done, total) => ("fetch", done, total),
            SourceProgress::Decoded(done) => ("unpack", done, None),
        };
        if self
            .running
            .as_ref()
            .is_none_or(|(running, _)| *running != word)
        {
            self.switch_to(Some(word));
        }
        if let Some((_, progress)) = &self.running {
            if let Some(total) = total {
                progress.length(total);
                progress.position(done);
            }
            progress.message(bytes(done));
        }
    }

    fn switch_to(&mut self, word: Option<&'static str>) {
        if let Some((_, progress)) = self.running.take() {
            progress.done();
        }
        let label = |word| format!("{word} {}", sanitize(&self.place));
        self.running = word.map(|word| (word, self.output.progress(label(word))));
    }
}

pub(super) fn source_error(error: SourceError) -> CliError {
    match error {
        SourceError::Interrupted => CliError::interrupted(),
        SourceError::Secret(error) => store_args::secret_file_error(error),
        SourceError::Store(error) => store_args::store_error(&error),
        SourceError::NoStore(_) | SourceError::Missing(_) => CliError::failed(error.to_string())
            .fix("see what is there: etcdha snapshot list s3://BUCKET/PREFIX"),
        SourceError::NotRecorded {
            ref found,
            ref expected,
            ..
        } => CliError::failed(error.to_string())
            .found(format!("SHA-256 {found}"))
            .expected(format!("SHA-256 {expected}, by its record"))
            .fix("take another snapshot, or another copy of this one"),
        SourceError::Identity { path, source } => {
            CliError::usage(format!("{}: {source}", path.display()))
                .fix("name the file that age-keygen wrote, with the line AGE-SECRET-KEY-1…")
        }
        SourceError::Decode {
            location: place,
            source,
            recipients,
        } => unpack(&place.to_string(), &source, &recipients),
        SourceError::DamagedFiles { .. } => CliError::failed(error.to_string())
            .fix("take another snapshot, or another copy of this one"),
        SourceError::MoreThanRecorded { .. } => CliError::failed(error.to_string())
            .fix("it is not what was saved; take another snapshot"),
        SourceError::NoSpace {
            ref why,
            ref directory,
            ..
        } => CliError::failed(error.to_string())
            .detail(why.clone())
            .fix(format!(
                "free up space in {}, or name another directory: --scratch DIR",
                directory.display()
            )),
        SourceError::File(error) => CliError::from(error),
    }
}

fn unpack(path: &str, source: &UnpackError, recipients: &[String]) -> CliError {
    let shown = |what: String| {
        let shown = CliError::failed(what);
        match recipients {
            [] => shown,
            recipients => shown.expected(format!("an identity of {}", recipients.join(" or "))),
        }
    };
    match source {
        UnpackError::NoIdentity => shown(format!("{path} is encrypted"))
            .fix("name the file with the secret key: --identity FILE"),
        UnpackError::NoMatchingIdentity(found) => {
            let found: Vec<_> = found.iter().map(ToString::to_string).collect();
            shown(format!("{path} is encrypted to others"))
                .found(format!("the identity of {}", found.join(", ")))
                .fix("name the file with the secret key that it is encrypted to: --identity FILE")
        }
        UnpackError::Passphrase => CliError::failed(format!("{path}: {source}"))
            .fix("decrypt it first: age --decrypt -o FILE.db, which asks for the passphrase"),
        UnpackError::Unsupported(foreign) => {
            CliError::failed(format!("{path} is {foreign}, not a snapshot")).fix(foreign.advice())
        }
        UnpackError::Archive(..) => CliError::failed(format!("{path} is {source}"))
            .fix("unpack it (unzip, tar -x), and name the snapshot that comes out of it"),
        source => {
            let text = source.to_string();
            CliError::failed(format!("{path} is damaged"))
                .detail(sanitize(&text))
                .fix("take another snapshot, or another copy of this one")
        }
    }
}
