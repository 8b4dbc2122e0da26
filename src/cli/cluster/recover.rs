//! `etcdha cluster recover`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::{ChangeArgs, EtcdArgs, GlobalArgs, KubeconfigArgs};
use crate::cli::change::{
    Change, Changed, Scope, StateArgs, backups, learn, look_again, nothing_to_do, receipts,
};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::snapshot::{ClusterRestore, SavedReport, demand_somebody, save_unreported};
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};
use crate::model::{ClusterSpec, NodeName, shell_word};
use crate::ops::cluster_recover::{
    COMMAND, Earlier, Looked, Survivor, boot, choose, left_out, observe, stop, unused_name,
};
use crate::ops::cluster_restore::{BUMP, ClusterRestoreRequest};
use crate::ops::node_files::local_node;
use crate::ops::snapshot_drill::{EtcdProgram, find_program};
use crate::ops::snapshot_save::SaveRequest;
use crate::plan::World;
use crate::snapshot::packing::Packing;

/// Bring a cluster back from the disks that are left when its quorum is lost for good
///
/// Chooses the member whose log reaches furthest. A real etcd replays that log on an isolated copy
/// of the data, and a snapshot is saved from there. Then the cluster is restored from it, as by
/// `snapshot restore --cluster`. Hosts that have neither etcd's data nor its manifest are left out.
/// The old data is kept. If the command is interrupted, run it again.
///
/// Examples:
///   $ etcdha cluster recover rescued.db --etcd /usr/bin/etcd
///   $ etcdha cluster recover rescued.db --without m2,m3
///
/// Exit codes: 0 done, 1 failed, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RecoverArgs {
    /// Where to save the snapshot; if the file exists, the name gets a number
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// An etcd of the members' minor release [default: the first one in PATH]
    #[arg(long = "etcd", value_name = "FILE", help_heading = "Target")]
    program: Option<PathBuf>,

    /// Directory for the copy of the data
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/var/tmp",
        help_heading = "Target"
    )]
    scratch: PathBuf,

    /// Members whose hosts are lost for good, comma-separated; the new cluster won't have them
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    without: Vec<NodeName>,

    /// Members that lost their data and have founded a cluster of their own since; it is set aside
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

    /// How long the restore waits for programs to stop, for members and for each apiserver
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

pub(super) fn run(args: &RecoverArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let path = std::env::var_os("PATH");
    let program = find_program(args.program.as_deref(), path.as_deref());
    let program = program.map_err(CliError::refusal)?;
    let spec = cluster_source::load(global, &args.cluster)?;
    cluster_source::demand_known(&args.started_empty, &spec)?;
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let state = args.state.dir();
    learn(&state).map_err(receipt_error)?;
    let earlier = Earlier::read(&spec, &receipts(&state)).map_err(receipt_error)?;
    let earlier = earlier.filter(|_| !args.save_only);
    let looking = output.progress("looking at the members' disks");
    let looked = block_on(observe(
        &spec,
        &args.started_empty,
        &backups(&state),
        &access,
    ))??;
    looking.done();
    let recovery = Recovery {
        args,
        spec,
        program,
        output,
    };
    match earlier {
        Some(earlier) if earlier.is_under_way(&looked) => recovery.go_on(&earlier),
        earlier => recovery.begin(&looked, earlier),
    }
}

/// One run of the command.
struct Recovery<'a> {
    args: &'a RecoverArgs,
    spec: ClusterSpec,
    program: EtcdProgram,
    output: &'a Output,
}

impl Recovery<'_> {
    /// While all old data is in its place.
    fn begin(&self, looked: &Looked, earlier: Option<Earlier>) -> Outcome {
        let (args, output) = (self.args, self.output);
        let choice = choose(looked).map_err(CliError::refusal)?;
        tell(looked, choice.survivor.node.as_str(), output);
        match choice.is_complete() {
            true => output.note(choice.completeness()),
            false => output.warn(choice.completeness()),
        }
        let without = match args.save_only {
            true => Vec::new(),
            false => left_out(looked, &args.without).map_err(CliError::refusal)?,
        };
        demand_somebody(&self.spec, &without)?;
        self.stop(choice.survivor, &without)?;
        if args.change.dry_run {
            return Ok(ExitCode::Done);
        }
        let earlier = earlier.filter(|it| it.covers(choice.survivor) && it.file.is_file());
        let file = match &earlier {
            Some(earlier) => earlier.file.clone(),
            None => block_on(self.save(choice.survivor, choice.is_complete()))??,
        };
        let shown = shell_word(&file);
        if args.save_only {
            output.note(format!("Next: etcdha snapshot restore --cluster {shown}"));
            return Ok(ExitCode::Done);
        }
        output.note(format!("The snapshot is {shown}."));
        let restored =
            self.plan_restore(file, without, earlier.as_ref())
                .and_then(|mut restore| {
                    restore
                        .planned
                        .plan
                        .checked
                        .extend(looked.survivors.iter().map(Survivor::reach));
                    restore.planned.plan.notes.insert(0, choice.completeness());
                    restore.is_complete = Some(choice.is_complete());
                    restore.apply(args.change, &args.state.dir(), output)
                });
        restored.map_err(|error| match error.exit_code() {
            ExitCode::Partial | ExitCode::Interrupted => error,
            _ => error
                .detail(format!(
                    "the old etcd on {} stays stopped, and the snapshot is kept",
                    choice.survivor.node
                ))
                .fix(format!(
                    "to restore it with other flags: etcdha snapshot restore --cluster {shown}"
                )),
        })
    }

    /// Finishes the restore of an earlier run.
    fn go_on(&self, earlier: &Earlier) -> Outcome {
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
        demand_somebody(&self.spec, &without)?;
        let mut restore = self.plan_restore(file.clone(), without, Some(earlier))?;
        restore.is_complete = Some(earlier.is_complete);
        restore.apply(args.change, &args.state.dir(), self.output)
    }

    fn stop(&self, survivor: &Survivor, without: &[NodeName]) -> Result<(), CliError> {
        let (spec, state) = (&self.spec, &self.args.state.dir());
        let mut plan = stop(spec, survivor).map_err(CliError::refusal)?;
        if !self.args.save_only {
            let names = spec.etcd_members().map(|member| &member.name);
            let names: Vec<_> = names
                .filter(|name| !without.contains(name))
                .map(NodeName::as_str)
                .collect();
            plan.notes.push(format!(
                "Then the cluster is restored on {}, by a plan of its own.",
                names.join(", ")
            ));
        }
        let world = World {
            nodes: Vec::from_iter(spec.member(&survivor.node).map(local_node)),
            ..World::default()
        };
        let change = Change {
            plan,
            args: self.args.change,
            state,
            scope: Scope::cluster(spec),
        };
        if let Changed::Applied(_) = block_on(change.run(world, self.output))?? {
            look_again(state);
        }
        Ok(())
    }

    /// Returns the snapshot's file.
    async fn save(&self, survivor: &Survivor, is_complete: bool) -> Result<PathBuf, CliError> {
        let (args, output) = (self.args, self.output);
        let Some(node) = self.spec.member(&survivor.node).map(local_node) else {
            return Err(CliError::failed("the member is gone from the cluster file"));
        };
        let copying = output.progress(format!("copying the data of {}", survivor.node));
        let told = |what: &str| copying.message(what);
        let copy = boot(&node, survivor, &self.program, &args.scratch, &told).await?;
        copying.done();
        let file = unused_name(&std::path::absolute(&args.file)?);
        let request = SaveRequest {
            place: file.clone().into(),
            copies: Vec::new(),
            packing: Packing::default(),
            scratch: None,
            store: None,
            endpoint: Some(copy.endpoint().clone()),
            cluster_name: Some(self.spec.name.clone()),
            now: Timestamp::now(),
        };
        let saved = save_unreported(&request, copy.access(), output).await?;
        if args.save_only {
            output.emit(&SavedReport {
                saved: &saved,
                is_complete: Some(is_complete),
            })?;
        }
        // In a directory it has got a name of its own.
        Ok(saved.place.path().map_or(file, PathBuf::from))
    }

    fn plan_restore(
        &self,
        snapshot: PathBuf,
        without: Vec<NodeName>,
        earlier: Option<&Earlier>,
    ) -> Result<ClusterRestore, CliError> {
        let request = ClusterRestoreRequest {
            spec: self.spec.clone(),
            snapshot,
            opened: None,
            without,
            bump: BUMP,
            skip_hash_check: false,
            allow_newer: false,
            replace_living: false,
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

/// What every disk holds.
fn tell(looked: &Looked, chosen: &str, output: &Output) {
    for survivor in &looked.survivors {
        let end = survivor.end;
        let mark = match survivor.node.as_str() == chosen {
            true => ", the furthest",
            false => "",
        };
        output.note(format!(
            "{}: log to term {}, index {}{mark}",
            survivor.node, end.term, end.index
        ));
    }
    for (node, why) in &looked.lost {
        output.note(match looked.away.contains(node) {
            true => format!("{node}: out of reach"),
            false => format!("{node}: nothing left ({why})"),
        });
    }
}
