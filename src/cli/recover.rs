//! `etcdha recover`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_model::{BackupSpec, NodeName, shell_word};
use etcdha_plan::Plan;
use etcdha_workflow::Cluster;
use etcdha_workflow::cluster::recover::{
    BackupPlaces, COMMAND, CollectError, Course, Disk, DiskCopies, EarlierRecovery, PastEvents,
    RecoveryObservation, Rescue, RescueEvents, Rescued, check_disks, collect, course,
    ensure_no_v2_keys, observe, unused_name,
};
use etcdha_workflow::cluster::restore::{
    ClusterRestoreRequest, DEFAULT_BUMP, LastWrites, last_writes,
};
use etcdha_workflow::hosts::etcd_access::without_members;
use etcdha_workflow::snapshot::drill::{EtcdProgram, find_program};
use etcdha_workflow::snapshot::save::{SaveRequest, Saved};
use etcdha_workflow::snapshot::source::BackupDetails;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{PlanReport, StateArgs, nothing_to_do};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::CommonArgs;
use crate::cli::output::{Output, elapsed, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::{
    ClusterRestore, SavedReport, USUAL_DIRECTORY, ensure_members_remain, list_declared_stores,
    save_unreported,
};
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

const SCRATCH: &str = "/var/tmp";

/// Bring back a cluster without a quorum from its members' disks
///
/// Copies every member's data to this machine, and combines what is intact: a database, and the
/// log entries that follow it, from any of the disks. A real etcd replays them, and a snapshot is
/// saved from there. The command says whether every acknowledged write is in it. Then the cluster
/// is restored from it, as by `restore`; until then nothing changes on the
/// hosts. Hosts that have neither etcd's data nor its manifest are left out. The old data is kept.
/// If the command is interrupted, run it again.
///
/// Examples:
///   $ etcdha recover
///   $ etcdha recover --without m2,m3
///
/// Exit codes: 0 done, 1 failed, 3 refused, 4 partly applied, 5 a node has not come back
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RecoverArgs {
    /// Where to save the snapshot; if the file exists, the name gets a number
    #[arg(value_name = "FILE", default_value = "rescued.db")]
    file: PathBuf,

    /// An etcd of the members' minor release [default: the one in PATH, or else a copy of a
    /// member's]
    #[arg(
        long = "etcd-binary",
        alias = "etcd",
        env = "ETCDHA_ETCD",
        value_name = "FILE",
        help_heading = "Target"
    )]
    program: Option<PathBuf>,

    /// Directory for the copies of the data
    #[arg(
        long,
        value_name = "DIR",
        default_value = SCRATCH,
        help_heading = "Target"
    )]
    scratch: PathBuf,

    /// Directory with backups to compare the result with, on this machine or on the members' hosts.
    /// The location of backup: in the cluster file is searched too
    #[arg(
        long,
        value_name = "DIR",
        default_value = USUAL_DIRECTORY,
        help_heading = "Target"
    )]
    backups: PathBuf,

    /// Members whose hosts are lost for good, comma-separated; the new cluster won't have them
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    without: Vec<NodeName>,

    /// Members that lost their data and have since bootstrapped their own cluster; it is set aside
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    started_empty: Vec<NodeName>,

    /// Save the snapshot, and restore nothing
    #[arg(long, conflicts_with = "without", help_heading = "Behaviour")]
    save_only: bool,

    /// Recover although keys of etcd's v2 API are lost by it; they remain in the old data
    #[arg(long, conflicts_with = "save_only", help_heading = "Behaviour")]
    drop_v2_keys: bool,

    /// How long to wait for the replay, for programs to stop, for members and for each apiserver
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    kubernetes: KubeconfigArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn run(args: &RecoverArgs, session: &Session, output: &Output) -> Outcome {
    let named = args.program.as_deref();
    let program = named
        .map(|path| find_program(Some(path), None))
        .transpose()?;
    let spec = cluster_source::load(session, &args.cluster)?;
    recover(args, spec, program.as_ref(), session, output)
}

/// Recovers all members as a part of another command. The snapshot goes to the state directory.
pub(in crate::cli) fn recover_all(
    spec: Cluster,
    common: &CommonArgs,
    wait: Duration,
    session: &Session,
    output: &Output,
) -> Outcome {
    let args = RecoverArgs {
        file: session.run.state().join("rescued.db"),
        program: None,
        scratch: SCRATCH.into(),
        backups: USUAL_DIRECTORY.into(),
        without: Vec::new(),
        started_empty: Vec::new(),
        save_only: false,
        drop_v2_keys: false,
        wait,
        kubernetes: common.kubernetes.clone(),
        change: common.change,
        state: common.state.clone(),
        etcd: common.etcd.clone(),
        cluster: common.cluster.clone(),
    };
    recover(&args, spec, None, session, output)
}

fn recover(
    args: &RecoverArgs,
    spec: Cluster,
    program: Option<&EtcdProgram>,
    session: &Session,
    output: &Output,
) -> Outcome {
    cluster_source::ensure_known_nodes(&args.started_empty, &spec)?;
    let access = access(args, &spec, output)?;
    let (run, backups) = (&session.run, session.run.backups());
    run.fetch_receipts().map_err(receipt_error)?;
    let earlier = EarlierRecovery::read(&spec, &run.receipts()).map_err(receipt_error)?;
    let observing = output.progress("checking the members' disks");
    // Read first, so that the restore detects every write that the observation and the copy miss.
    let last_writes = last_writes(&spec, &backups);
    let observation = block_on(observe(&spec, &args.started_empty, &backups, &access))??;
    observing.done();
    let lost = (!args.save_only).then_some(args.without.as_slice());
    let places = backup_places(args, &spec, output);
    let course = course(&spec, &observation, earlier, lost, &places);
    if !matches!(course, Ok(Course::Nothing | Course::Resume(..))) {
        for (node, why) in &observation.lost {
            output.note(if observation.unreachable.contains(node) {
                format!("{node}: unreachable")
            } else {
                format!("{node}: nothing left ({why})")
            });
        }
    }
    let recovery = Recovery {
        args,
        spec,
        last_writes,
        session,
        output,
    };
    match course? {
        Course::Nothing => nothing_to_do("the cluster was recovered, and has a quorum", output),
        Course::Resume(rescued, without) => {
            let file = rescued.file.display();
            output.note(format!("An earlier run began to restore {file}."));
            recovery.restore(rescued, without)
        }
        Course::Restore(rescued, without) => recovery.restore_new(rescued, without),
        Course::Rescue { backup, without } => {
            ensure_members_remain(&recovery.spec, without.as_deref().unwrap_or_default())?;
            let copies = recovery.collect(&observation)?;
            let past = PastEvents::read(&recovery.spec, &run.receipts(), &observation);
            let rescue = Rescue {
                spec: &recovery.spec,
                observation: &observation,
                copies: &copies,
                past: past.map_err(receipt_error)?,
                backup: backup.as_ref(),
                backups: &places,
                program,
                file: recovery.destination(&copies)?,
                wait: args.wait,
            };
            let (rescued, saved) = block_on(Box::pin(rescue.run(&recovery)))??;
            // Free the space for the restore, except in a dry run, whose snapshot is among them.
            let _copies = args.change.dry_run.then_some(copies);
            match without {
                Some(without) => recovery.restore_new(rescued, without),
                None => recovery.report_saved(rescued, &saved),
            }
        }
    }
}

/// Copies of data directories come without certificates, and a snapshot can be saved without them.
fn access(args: &RecoverArgs, spec: &Cluster, output: &Output) -> Result<ClusterAccess, CliError> {
    if args.save_only
        && let Some(access) = without_members(etcd::request(&args.etcd, Some(spec))?, spec)
    {
        output.note("etcd's CA was not found, so no member is asked whether it still serves.");
        return Ok(access);
    }
    etcd::access(&args.etcd, Some(spec))
}

/// One run of the command.
struct Recovery<'a> {
    args: &'a RecoverArgs,
    spec: Cluster,
    last_writes: LastWrites,
    session: &'a Session,
    output: &'a Output,
}

impl Recovery<'_> {
    /// Copies the data of the disks, and prints what each one holds.
    fn collect(&self, observation: &RecoveryObservation) -> Result<DiskCopies, CliError> {
        let copying = self.output.progress("copying and examining the data");
        let scratch = std::path::absolute(&self.args.scratch)?;
        let copies = collect(&observation.survivors, &scratch).map_err(|error| match error {
            CollectError::Refused(refusal) => CliError::refusal(refusal),
            CollectError::File(error) => error.into(),
        })?;
        copying.done();
        for line in copies.disks.iter().flat_map(Disk::describe) {
            self.output.note(sanitize(&line));
        }
        check_disks(&copies.disks)?;
        if !self.args.save_only {
            self.check_v2_keys(&copies.v2_keys())?;
        }
        Ok(copies)
    }

    fn check_v2_keys(&self, keys: &[String]) -> Result<(), CliError> {
        if !self.args.drop_v2_keys {
            ensure_no_v2_keys(keys)?;
        }
        Ok(())
    }

    fn destination(&self, copies: &DiskCopies) -> Result<PathBuf, CliError> {
        let file = &self.args.file;
        Ok(if self.args.change.dry_run {
            let name = file.file_name().unwrap_or("rescued.db".as_ref());
            copies.scratch().join(name)
        } else {
            unused_name(&std::path::absolute(file)?)?
        })
    }

    fn report_saved(&self, rescued: Rescued, saved: &Saved) -> Outcome {
        if self.args.change.dry_run {
            self.output.emit(&PlanReport(&Plan {
                command: COMMAND.into(),
                headline: format!("save {}, and change no host", self.args.file.display()),
                steps: Vec::new(),
                checked: rescued.checked,
                notes: rescued.notes,
                ..Plan::default()
            }))?;
            return Ok(ExitCode::Done);
        }
        let is_complete = Some(rescued.is_complete);
        self.output.emit(&SavedReport { saved, is_complete })?;
        let shown = shell_word(&rescued.file);
        self.output.note(format!("Next: etcdha restore {shown}"));
        Ok(ExitCode::Done)
    }

    /// As [`Recovery::restore`], while all old data is still in place.
    fn restore_new(&self, rescued: Rescued, without: Vec<NodeName>) -> Outcome {
        if self.args.change.dry_run {
            return self.restore(rescued, without);
        }
        let shown = shell_word(&rescued.file);
        self.output.note(format!("The snapshot is {shown}."));
        self.restore(rescued, without)
            .map_err(|error| match error.exit_code() {
                ExitCode::Refused => error.detail(format!(
                    "the snapshot is kept; to restore it with other flags: etcdha restore {shown}"
                )),
                _ => error,
            })
    }

    fn restore(&self, rescued: Rescued, without: Vec<NodeName>) -> Outcome {
        ensure_members_remain(&self.spec, &without)?;
        let request = ClusterRestoreRequest {
            spec: self.spec.clone(),
            snapshot: rescued.file.clone(),
            opened: None,
            backup: BackupDetails::default(),
            without,
            bump: DEFAULT_BUMP,
            skip_hash_check: false,
            allow_newer: false,
            replace_running: false,
            from_other_cluster: false,
            last_writes: Some(self.last_writes.clone()),
            wait_seconds: self.args.wait.as_secs(),
            kubeconfig: self.args.kubernetes.kubeconfig.clone(),
            backup_dir: self.session.run.backups(),
        };
        let mut restore = ClusterRestore::plan(request, true, &self.args.etcd, self.output)?;
        // The snapshot may be that of an earlier run, so that the disks were not examined.
        let dropped = &restore.planned.dropped_v2_keys;
        self.check_v2_keys(dropped)?;
        restore.is_complete = Some(rescued.is_complete && dropped.is_empty());
        rescued.adopt(&mut restore.planned)?;
        restore.apply(self.args.change, self.session, self.output)
    }
}

impl RescueEvents for Recovery<'_> {
    type Error = CliError;

    fn note(&self, text: &str) {
        self.output.note(text);
    }

    fn warn(&self, text: &str) {
        self.output.warn(sanitize(text));
    }

    fn replaying(&self) -> impl FnOnce() {
        let progress = self.output.progress("replaying the log");
        move || progress.done()
    }

    fn format_age(&self, age: Duration) -> String {
        elapsed(age)
    }

    async fn save(&self, request: &SaveRequest, access: &ClusterAccess) -> Result<Saved, CliError> {
        save_unreported(request, access, self.output).await
    }
}

/// Returns where backups are looked for. A store that can't be read must not hold a recovery up.
fn backup_places(args: &RecoverArgs, spec: &Cluster, output: &Output) -> BackupPlaces {
    let declared = spec.backup.as_ref();
    let mut locations = declared.into_iter().flat_map(BackupSpec::locations);
    let directory = match locations.find_map(|location| location.path()) {
        Some(path) if args.backups.as_os_str() == USUAL_DIRECTORY => path.to_owned(),
        _ => args.backups.clone(),
    };
    BackupPlaces {
        directory,
        in_stores: declared.map_or_else(Vec::new, |it| list_declared_stores(it, output)),
    }
}
