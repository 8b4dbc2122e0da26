//! `etcdha snapshot schedule follow`.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_backup::continuous::{FollowEvents, FollowJob, FollowOptions, Followers};
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_formats::snapshot::schedule::{FollowerStatus, Share};
use etcdha_host::files;
use etcdha_model::parse_duration;
use jiff::Timestamp;

use super::job::JobArgs;
use super::run::{cluster_name, lock_name};
use crate::cli::change::{Scope, run_error};
use crate::cli::error::{CliError, Outcome};
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// How long the last segment may take after a signal, which ends the process within two seconds.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(1200);

/// Save every write continuously, for a restore to any moment
///
/// It watches all keys, and writes what has changed to LOCATION every 10 seconds, compressed and
/// encrypted. It saves a snapshot when it begins, and whenever the changes alone are not enough.
/// It accepts all flags of `schedule run`, but later snapshots and pruning are left to that command.
/// Run one on each member, so that the loss of any host loses no write.
///
/// Examples:
///   $ etcdha snapshot schedule follow s3://etcd-backups/prod --compress zstd --recipient age1…
///   $ etcdha snapshot schedule follow /var/backups/etcd --segment-every 1s
///
/// Exit codes: 3 another follower on this host uses this place, 130 stopped
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct FollowArgs {
    #[command(flatten)]
    job: JobArgs,

    /// How long a write may wait before it is uploaded
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = interval, help_heading = "When")]
    segment_every: Duration,

    /// Record how far the backup has come in this file, which `etcdha status` reads
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    status_file: Option<PathBuf>,

    /// The cluster's name for the snapshots; no cluster file is read then
    #[arg(long, value_name = "NAME", value_parser = cluster_name, help_heading = "Target")]
    cluster_name: Option<String>,

    /// This is one of several followers that save to the same store, such as 2/3: their snapshots
    /// get different names
    #[arg(long, value_name = "I/N", help_heading = "S3 store")]
    share: Option<Share>,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text).map_err(|error| error.to_string())?;
    let range = Duration::from_millis(100)..=Duration::from_secs(600);
    let is_in_range = range.contains(&interval).then_some(interval);
    is_in_range.ok_or_else(|| "expected 100ms to 10m".to_owned())
}

struct Service<'a> {
    args: &'a FollowArgs,
    session: &'a Session,
    output: &'a Output,
    /// True while the file of recipients can't be read.
    lacks_recipients: Cell<bool>,
}

impl Service<'_> {
    fn job(&self) -> Result<FollowJob, CliError> {
        let cluster_name = self.args.cluster_name.as_deref();
        let (access, save) = self.args.job.resolve(self.session, cluster_name)?;
        Ok(FollowJob { access, save })
    }

    /// Records an error that ends the command before it follows.
    fn not_started(&self, error: CliError) -> CliError {
        let Some(path) = &self.args.status_file else {
            return error;
        };
        let status = FollowerStatus {
            updated_at: Timestamp::now(),
            saved_revision: None,
            unsaved_since: None,
            error: Some(error.one_line()),
        };
        let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
        let made = directory.map_or(Ok(()), |it| files::ensure_dir(it, 0o700));
        match made.and_then(|()| files::write_atomic(path, status.to_json().as_bytes(), 0o644)) {
            Ok(()) => error,
            Err(unrecorded) => error.and(unrecorded.into()),
        }
    }
}

impl FollowEvents for Service<'_> {
    fn note(&self, text: &str) {
        self.output.note(sanitize(text));
    }

    fn warn(&self, text: &str) {
        self.output.warn(sanitize(text));
    }

    fn reload(&self) -> Option<FollowJob> {
        self.job().ok()
    }

    fn recipients(&self) -> Option<Vec<Recipient>> {
        let pack = &self.args.job.pack;
        let file = pack.recipients_file.as_ref();
        // A pipe can be read only once.
        file.filter(|file| file.is_file() || !file.exists())?;
        let read = pack.packing();
        let was_known = self.lacks_recipients.replace(read.is_err());
        if let (Err(error), false) = (&read, was_known) {
            let why = error.one_line();
            self.warn(&format!("the recipients stay as they are: {why}"));
        }
        Some(read.ok()?.recipients)
    }
}

pub(super) fn run(args: &FollowArgs, session: &Session, output: &Output) -> Outcome {
    let service = Service {
        args,
        session,
        output,
        lacks_recipients: Cell::new(false),
    };
    // The status file belongs to whoever holds the lock.
    let scope = Scope::local(format!("follow-{}", lock_name(&args.job.place)));
    let locked = session.run.lock(&scope, "snapshot schedule follow");
    let _lock = locked.map_err(|error| run_error(error, &session.run))?;
    let job = service.job().map_err(|error| service.not_started(error))?;
    let options = FollowOptions {
        interval: args.segment_every,
        share: args.share,
        state_dir: session.run.state().join("schedule"),
        status_file: args.status_file.clone(),
        metrics_file: args.job.metrics_file.clone(),
    };
    let followers = Followers::new(&job, &options, &service);
    block_on(followers.run()).or_else(|stopped| {
        // After a signal, `block_on` runs nothing any more.
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build()?;
        runtime.block_on(followers.flush(FLUSH_TIMEOUT));
        Err(stopped)
    })?;
    Err(CliError::interrupted())
}
