//! `etcdha cluster recover`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_model::{NodeName, shell_word};
use etcdha_plan::Plan;
use etcdha_workflow::Cluster;
use etcdha_workflow::cluster::recover::{
    Backup, COMMAND, CollectError, Disk, DiskCopies, EarlierRecovery, History, PastEvents,
    RecoveryObservation, Survivor, boot, check, check_disks, choose_program, collect, histories,
    left_out, newest_backup, nothing_left, observe, unused_name, verdict,
};
use etcdha_workflow::cluster::restore::{
    ClusterRestoreRequest, DEFAULT_BUMP, LastWrites, last_writes,
};
use etcdha_workflow::snapshot::drill::{EtcdProgram, find_program};
use etcdha_workflow::snapshot::save::{SaveRequest, Saved};
use jiff::Timestamp;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{PlanReport, StateArgs, backups, nothing_to_do, receipts};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, elapsed, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::{ClusterRestore, SavedReport, ensure_members_remain, save_unreported};
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

/// Bring a cluster back from the disks that are left when its quorum is lost for good
///
/// Copies every member's data to this machine, and combines what is intact: a database, and the
/// log entries that follow it, from any of the disks. A real etcd replays them, and a snapshot is
/// saved from there. The command says whether every acknowledged write is in it. Then the cluster
/// is restored from it, as by `snapshot restore --cluster`; until then nothing changes on the
/// hosts. Hosts that have neither etcd's data nor its manifest are left out. The old data is kept.
/// If the command is interrupted, run it again.
///
/// Examples:
///   $ etcdha cluster recover rescued.db
///   $ etcdha cluster recover rescued.db --without m2,m3
///
/// Exit codes: 0 done, 1 failed, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RecoverArgs {
    /// Where to save the snapshot; if the file exists, the name gets a number
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// An etcd of the members' minor release [default: the one in PATH, or else a copy of a
    /// member's]
    #[arg(long = "etcd", value_name = "FILE", help_heading = "Target")]
    program: Option<PathBuf>,

    /// Directory for the copies of the data
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/tmp",
        help_heading = "Target"
    )]
    scratch: PathBuf,

    /// Directory with backups to compare the result with, on this machine or on the members' hosts
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/backups/etcd",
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
    let program = named.map(|path| find_program(Some(path), None)).transpose();
    let program = program.map_err(CliError::refusal)?;
    let spec = cluster_source::load(session, &args.cluster)?;
    cluster_source::ensure_known_nodes(&args.started_empty, &spec)?;
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let state = args.state.dir();
    session.run.fetch_receipts().map_err(receipt_error)?;
    let earlier = EarlierRecovery::read(&spec, &receipts(&state)).map_err(receipt_error)?;
    let earlier = earlier.filter(|_| !args.save_only);
    let observing = output.progress("looking at the members' disks");
    // Read first, so that the restore detects every write that the observation and the copy miss.
    let last_writes = last_writes(&spec, &backups(&state));
    let observation = block_on(observe(
        &spec,
        &args.started_empty,
        &backups(&state),
        &access,
    ))??;
    observing.done();
    let recovery = Recovery {
        args,
        spec,
        program,
        last_writes,
        session,
        output,
    };
    match earlier {
        Some(earlier) if earlier.is_under_way(&observation) => recovery.resume(&earlier),
        earlier => recovery.begin(&observation, earlier),
    }
}

/// One run of the command.
struct Recovery<'a> {
    args: &'a RecoverArgs,
    spec: Cluster,
    /// The etcd given with `--etcd`.
    program: Option<EtcdProgram>,
    last_writes: LastWrites,
    session: &'a Session,
    output: &'a Output,
}

/// A snapshot built from the data on the disks.
struct Rescued {
    file: PathBuf,
    is_complete: bool,
    /// Whether it is complete, and what else the operator must know to decide.
    notes: Vec<String>,
}

impl Recovery<'_> {
    /// Starts a recovery while all old data is still in place.
    fn begin(
        &self,
        observation: &RecoveryObservation,
        earlier: Option<EarlierRecovery>,
    ) -> Outcome {
        let (args, output) = (self.args, self.output);
        check(observation).map_err(CliError::refusal)?;
        for (node, why) in &observation.lost {
            output.note(if observation.unreachable.contains(node) {
                format!("{node}: out of reach")
            } else {
                format!("{node}: nothing left ({why})")
            });
        }
        let backup = newest_backup(&self.spec, observation, &args.backups);
        if observation.survivors.is_empty() {
            return Err(CliError::refusal(nothing_left(&[], backup.as_ref())));
        }
        if args.save_only {
            return self.save_only(&self.collect(observation)?, observation, backup.as_ref());
        }
        let without = left_out(observation, &args.without).map_err(CliError::refusal)?;
        ensure_members_remain(&self.spec, &without)?;
        let is_current =
            |it: &EarlierRecovery| observation.survivors.iter().all(|disk| it.covers(disk));
        if let Some(earlier) = earlier.filter(|it| is_current(it) && it.file.is_file()) {
            let rescued = Rescued {
                file: earlier.file.clone(),
                is_complete: earlier.is_complete,
                notes: vec![earlier.verdict.clone()],
            };
            return self.restore(rescued, observation, without, Some(&earlier));
        }
        let evidence = self.collect(observation)?;
        let (rescued, _) = self.rescue(&evidence, observation, backup.as_ref())?;
        // Free the space for the restore, except in a dry run, whose snapshot is among the copies.
        let _evidence = args.change.dry_run.then_some(evidence);
        self.restore(rescued, observation, without, None)
    }

    fn save_only(
        &self,
        evidence: &DiskCopies,
        observation: &RecoveryObservation,
        backup: Option<&Backup>,
    ) -> Outcome {
        let (rescued, saved) = self.rescue(evidence, observation, backup)?;
        if self.args.change.dry_run {
            let plan = Plan {
                command: COMMAND.into(),
                headline: format!("save {}, and change no host", self.args.file.display()),
                steps: Vec::new(),
                checked: observation
                    .survivors
                    .iter()
                    .map(Survivor::log_position)
                    .collect(),
                notes: rescued.notes,
            };
            self.output.emit(&PlanReport(&plan))?;
            return Ok(ExitCode::Done);
        }
        self.output.emit(&SavedReport {
            saved: &saved,
            is_complete: Some(rescued.is_complete),
        })?;
        let shown = shell_word(&rescued.file);
        self.output
            .note(format!("Next: etcdha snapshot restore --cluster {shown}"));
        Ok(ExitCode::Done)
    }

    fn restore(
        &self,
        rescued: Rescued,
        observation: &RecoveryObservation,
        without: Vec<NodeName>,
        earlier: Option<&EarlierRecovery>,
    ) -> Outcome {
        let (args, shown) = (self.args, shell_word(&rescued.file));
        if !args.change.dry_run {
            self.output.note(format!("The snapshot is {shown}."));
        }
        let restore = self.plan_restore(rescued.file, without, earlier);
        let restored = restore.and_then(|mut restore| {
            let plan = &mut restore.planned.plan;
            plan.checked
                .extend(observation.survivors.iter().map(Survivor::log_position));
            plan.notes.splice(0..0, rescued.notes);
            restore.is_complete = Some(rescued.is_complete);
            restore.apply(args.change, self.session, self.output)
        });
        restored.map_err(|error| match error.exit_code() {
            ExitCode::Refused if !args.change.dry_run => error.detail(format!(
                "the snapshot is kept; to restore it with other flags: etcdha snapshot restore \
                 --cluster {shown}"
            )),
            _ => error,
        })
    }

    /// Finishes the restore of an earlier run.
    fn resume(&self, earlier: &EarlierRecovery) -> Outcome {
        let (args, file) = (self.args, &earlier.file);
        if earlier.is_done {
            return nothing_to_do("the cluster was recovered, and has a quorum", self.output);
        }
        self.output.note(format!(
            "An earlier run began to restore {}.",
            file.display()
        ));
        let names = self.spec.etcd_members().map(|member| &member.name);
        let others = names.filter(|name| !earlier.restores(name) && !args.without.contains(name));
        let without: Vec<_> = args.without.iter().chain(others).cloned().collect();
        ensure_members_remain(&self.spec, &without)?;
        let mut restore = self.plan_restore(file.clone(), without, Some(earlier))?;
        restore.is_complete = Some(earlier.is_complete);
        restore.apply(args.change, self.session, self.output)
    }

    /// Copies the data of the disks, and prints what each one holds.
    fn collect(&self, observation: &RecoveryObservation) -> Result<DiskCopies, CliError> {
        let copying = self.output.progress("copying and examining the data");
        let scratch = std::path::absolute(&self.args.scratch)?;
        let evidence = collect(&observation.survivors, &scratch).map_err(|error| match error {
            CollectError::Refused(refusal) => CliError::refusal(refusal),
            CollectError::File(error) => error.into(),
        })?;
        copying.done();
        for line in evidence.disks.iter().flat_map(Disk::describe) {
            self.output.note(sanitize(&line));
        }
        check_disks(&evidence.disks).map_err(CliError::refusal)?;
        Ok(evidence)
    }

    /// Saves a snapshot of the best history that etcd can start from.
    fn rescue(
        &self,
        evidence: &DiskCopies,
        observation: &RecoveryObservation,
        backup: Option<&Backup>,
    ) -> Result<(Rescued, Saved), CliError> {
        let (args, output, spec) = (self.args, self.output, &self.spec);
        let histories = histories(&evidence.disks);
        if histories.is_empty() {
            return Err(CliError::refusal(nothing_left(&[], backup)));
        }
        let past = PastEvents::read(spec, &receipts(&args.state.dir()), observation);
        let past = past.map_err(receipt_error)?;
        let (named, path) = (self.program.as_ref(), std::env::var_os("PATH"));
        let chosen = choose_program(named, path.as_deref(), spec, observation, evidence);
        let (program, host) = chosen.map_err(CliError::refusal)?;
        let origin = host.map_or_else(|| shell_word(&program.path), |host| host.to_string());
        output.note(format!("Using etcd {} from {origin}.", program.version));
        let file = if args.change.dry_run {
            evidence
                .scratch()
                .join(args.file.file_name().unwrap_or("rescued.db".as_ref()))
        } else {
            unused_name(&std::path::absolute(&args.file)?)?
        };
        let mut failures = Vec::new();
        for history in &histories {
            let saved = match block_on(self.save(history, evidence, &program, &file))?? {
                Ok(saved) => saved,
                Err(why) => {
                    failures.push(format!("{}: {why}", history.describe()));
                    output.warn(sanitize(&format!(
                        "etcd does not start from {}: {why}",
                        history.describe()
                    )));
                    continue;
                }
            };
            output.note(format!("The snapshot is made of {}.", history.describe()));
            let revision = saved.record.revision;
            let mut verdict = verdict(history, &evidence.disks, &past);
            if backup.is_some_and(|backup| backup.revision > revision) {
                verdict.doubt("a backup has later ones");
            }
            let mut notes = vec![verdict.sentence(revision)];
            if !verdict.is_complete() {
                notes.extend(history.modified().map(age));
                notes.push(compare(backup, revision, &args.backups));
            }
            for note in &notes {
                if verdict.is_complete() {
                    output.note(note);
                } else {
                    output.warn(sanitize(note));
                }
            }
            let rescued = Rescued {
                // If the target is a directory, the snapshot got a generated name.
                file: saved.location.path().map_or(file, PathBuf::from),
                is_complete: verdict.is_complete(),
                notes,
            };
            return Ok((rescued, saved));
        }
        Err(CliError::refusal(nothing_left(&failures, backup)))
    }

    /// Boots a history and saves it. The inner error says why etcd does not start from it.
    async fn save(
        &self,
        history: &History<'_>,
        evidence: &DiskCopies,
        program: &EtcdProgram,
        file: &Path,
    ) -> Result<Result<Saved, String>, CliError> {
        let booting = self.output.progress("replaying the log");
        let copy = match boot(history, evidence, program, self.args.wait).await {
            Ok(copy) => copy,
            Err(error) if error.may_be_caused_by_data() => {
                let cause = std::error::Error::source(&error);
                return Ok(Err(cause.map_or(error.to_string(), ToString::to_string)));
            }
            Err(error) => return Err(error.into()),
        };
        booting.done();
        let request = SaveRequest {
            location: file.to_owned().into(),
            copies: Vec::new(),
            encoding: PackOptions::default(),
            scratch: None,
            store: None,
            endpoint: Some(copy.endpoint().clone()),
            cluster_name: Some(self.spec.name.clone()),
            now: Timestamp::now(),
        };
        let saved = save_unreported(&request, copy.access(), self.output).await?;
        Ok(Ok(saved))
    }

    fn plan_restore(
        &self,
        snapshot: PathBuf,
        without: Vec<NodeName>,
        earlier: Option<&EarlierRecovery>,
    ) -> Result<ClusterRestore, CliError> {
        let request = ClusterRestoreRequest {
            spec: self.spec.clone(),
            snapshot,
            opened: None,
            without,
            bump: DEFAULT_BUMP,
            skip_hash_check: false,
            allow_newer: false,
            replace_running: false,
            last_writes: Some(self.last_writes.clone()),
            wait_seconds: self.args.wait.as_secs(),
            kubeconfig: self.args.kubernetes.kubeconfig.clone(),
            backup_dir: backups(&self.args.state.dir()),
        };
        let mut restore = ClusterRestore::plan(request, &self.args.etcd, self.output)?;
        let found = &restore.planned.cluster.snapshot_sha256;
        if let Some(earlier) = earlier.filter(|it| it.cluster.snapshot_sha256 != *found) {
            let what = format!(
                "{} is not the file that the earlier run saved",
                earlier.file.display()
            );
            return Err(CliError::refused("changed-meanwhile", what).fix(
                "put that file back; or run etcdha undo, move this one away and recover again",
            ));
        }
        restore.planned.plan.command = COMMAND.into();
        Ok(restore)
    }
}

/// Describes since when writes may be missing.
fn age(modified: Timestamp) -> String {
    let age = Duration::try_from(Timestamp::now().duration_since(modified)).unwrap_or_default();
    format!(
        "Its last write is from {modified:.0} ({} ago) or earlier.",
        elapsed(age)
    )
}

/// Describes whether a backup is newer than the rescued snapshot.
fn compare(backup: Option<&Backup>, revision: i64, directory: &Path) -> String {
    match backup {
        Some(backup) if backup.revision > revision => format!(
            "The backup {} is newer than revision {revision}. To restore it instead: {}",
            backup.describe(),
            backup.advice()
        ),
        Some(backup) => format!(
            "The newest backup, {}, has nothing more.",
            backup.describe()
        ),
        None => format!(
            "No backup was found in {}. One with a revision above {revision} is better: etcdha \
             snapshot list shows revisions.",
            directory.display()
        ),
    }
}
