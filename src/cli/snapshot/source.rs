//! Flags and code for opening a snapshot, shared by all commands that read one.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_backup::source::{Source, SourceError, SourceProgress, SourceRequest};
use etcdha_formats::snapshot::packing::UnpackError;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{RefusalId, SnapshotLocation, some_of};
use etcdha_workflow::snapshot;

use super::backups::Backups;
use super::moment_args::MomentArgs;
use super::selection::{self, Purpose};
use super::store_args::{self, StoreArgs};
use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, Progress, bytes, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// The snapshot, and the flags for reading one that is compressed, encrypted or in a store.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct SourceArgs {
    /// A snapshot or a copy of a member's database, or a directory of backups: a path, NODE:/PATH or
    /// s3://BUCKET/KEY. It may be compressed or encrypted [default: the location of backup: in the
    /// cluster file, else /var/backups/etcd on its hosts]
    #[arg(value_name = "FILE", value_parser = store_args::read_location_parser())]
    file: Option<SnapshotLocation>,

    #[command(flatten)]
    pub(in crate::cli) moment: MomentArgs,
    #[command(flatten)]
    unpack: UnpackArgs,
    #[command(flatten)]
    store: StoreArgs,
}

impl SourceArgs {
    pub(in crate::cli) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        let mut args: Self = call.defaults()?;
        if let Some((location, identity)) = call.shared.backup.clone() {
            (args.file, args.unpack.identity) = (Some(location), Some(identity));
        }
        Ok(args)
    }
}

/// Flags for reading a compressed or encrypted snapshot.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Compressed or encrypted snapshots")]
struct UnpackArgs {
    /// Secret key that the snapshot is encrypted to, from snapshot keygen; mode 0600 [default:
    /// backup.key beside the cluster file]
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,

    /// Temporary directory for the unpacked snapshot [default: $TMPDIR, else /var/tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl SourceArgs {
    pub(in crate::cli) fn has_identity(&self) -> bool {
        self.unpack.identity.is_some()
    }

    pub(in crate::cli) fn has_location(&self) -> bool {
        self.file.is_some()
    }

    /// Returns the named file or directory, unless that is in a store.
    pub(in crate::cli) fn path(&self) -> Option<&Path> {
        self.file.as_ref()?.path()
    }

    /// Returns the same key and store for the newest backup in another place.
    pub(in crate::cli) fn for_location(&self, location: &SnapshotLocation) -> Self {
        Self {
            file: Some(location.clone()),
            moment: MomentArgs::default(),
            ..self.clone()
        }
    }

    pub(in crate::cli) fn find(&self, session: &Session) -> Result<Backups, CliError> {
        let mut backups = Backups::find(self.file.as_ref(), &self.store, session)?;
        backups.use_identity(self.unpack.identity.as_deref(), session);
        backups.request.scratch.clone_from(&self.unpack.scratch);
        Ok(backups)
    }

    /// Finds the backups and opens the chosen one, showing progress if it has to be fetched, decoded or
    /// built.
    pub(in crate::cli) fn open(
        &self,
        purpose: Purpose,
        session: &Session,
        output: &Output,
    ) -> Result<(Backups, Source), OpenError> {
        let backups = self.find(session)?;
        let source = selection::open(&backups, &self.moment, purpose, output)?;
        Ok((backups, source))
    }
}

/// Why a snapshot could not be opened. Damage counts as a problem found (exit 5), not a failure.
pub(in crate::cli) struct OpenError {
    pub(super) error: CliError,
    pub(super) is_damage: bool,
}

impl OpenError {
    /// Ends the command. Damage is printed and gives exit 5.
    ///
    /// # Errors
    /// The error itself, unless the snapshot is damaged.
    pub(in crate::cli) fn end(self, output: &Output) -> Result<ExitCode, CliError> {
        if !self.is_damage {
            return Err(self.error);
        }
        output.error(&self.error);
        Ok(ExitCode::Problems)
    }
}

impl OpenError {
    /// Converts to an error. Damage gets the exit code of `snapshot verify`.
    pub(in crate::cli) fn into_cli_error(self) -> CliError {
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

impl From<SourceError> for OpenError {
    fn from(error: SourceError) -> Self {
        Self {
            is_damage: error.is_damage(),
            error: source_error(error),
        }
    }
}

/// Opens the files that were saved with a snapshot. Returns `None` if it has none.
pub(super) fn open_files(
    backups: &Backups,
    source: &Source,
) -> Result<Option<OpenedFiles>, OpenError> {
    let backups = backups.beside(&source.location);
    Ok(block_on(snapshot::files::open(&backups.request, source))??)
}

/// Like [`open_files`], but if a directory was named, the files of an earlier snapshot in it may take
/// the place of incomplete ones.
pub(in crate::cli) fn open_best_files(
    backups: &Backups,
    source: &Source,
    output: &Output,
) -> Result<Option<OpenedFiles>, OpenError> {
    let Some(own) = open_files(backups, source)? else {
        return Ok(None);
    };
    let recorded = source.record.as_ref().and_then(|it| it.files.as_ref());
    let missing = some_of(
        recorded
            .iter()
            .flat_map(|it| &it.missing)
            .map(String::as_str),
    );
    if missing.is_empty() || !backups.is_directory {
        return Ok(Some(own));
    }
    let backups = backups.beside(&source.location);
    let listing = backups.list(false)?;
    let opening = snapshot::files::open_earlier(&backups.request, &listing, source, &own);
    let Some((earlier, files)) = block_on(opening)? else {
        return Ok(Some(own));
    };
    output.warn(sanitize(&format!(
        "{} was saved without {missing}. What it lacks, and the manifests or units, are taken from {}.",
        source.location.name(),
        earlier.name()
    )));
    Ok(Some(files))
}

/// Opens the files of another snapshot in the directory, for one that was saved without any. They have yet
/// to be compared with the data.
pub(in crate::cli) fn open_files_of_directory(
    backups: &Backups,
    source: &Source,
    output: &Output,
) -> Result<Option<OpenedFiles>, CliError> {
    if !backups.is_directory {
        return Ok(None);
    }
    let backups = backups.beside(&source.location);
    let listing = backups.list(false)?;
    let opened = block_on(snapshot::files::open_last_complete(
        &backups.request,
        &listing,
        source,
    ))?;
    Ok(opened.map(|(other, files)| {
        output.warn(sanitize(&format!(
            "{} was saved without the CAs and keys, so they are taken from {}. If the key for service \
             accounts has been replaced in between, the pods need new tokens.",
            source.location.name(),
            other.name()
        )));
        files
    }))
}

/// Opens one snapshot, showing progress.
pub(super) fn open_at(request: &SourceRequest, output: &Output) -> Result<Source, OpenError> {
    Ok(fetch_and_unpack(request, output)??)
}

/// Like [`open_at`], for a caller that tells errors apart. The outer error is an interruption.
pub(super) fn fetch_and_unpack(
    request: &SourceRequest,
    output: &Output,
) -> Result<Result<Source, SourceError>, CliError> {
    let mut shown = OpenProgress {
        output,
        place: request.location.to_string(),
        running: None,
    };
    // Run inside the runtime, which handles signals.
    let opened = block_on(etcdha_backup::source::open(request, |opening| {
        shown.update(opening);
        !etcdha_host::interrupt::is_requested()
    }))?;
    match shown.running.take() {
        Some((_, progress)) if opened.is_ok() => progress.done(),
        Some((_, progress)) => progress.failed(),
        None => {}
    }
    Ok(opened)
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
            .fix(format!(
                "see what is there: {}",
                SnapshotRequest::List(Some("s3://BUCKET/PREFIX".into()))
            )),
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
