//! Reads the hosts once, lets the planner choose the repair, and starts it.

use std::os::unix::fs::FileExt;

use etcdha_backup::source::Source;
use etcdha_inventory::Inventory;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{NodeName, RefusalId, hex};
use etcdha_planner::commands::restore::choice::{Choice, Goal, Intent, Procedure, choose};
use etcdha_planner::commands::restore::origin;
use etcdha_planner::commands::restore::rebuild::{Target, decide, target};
use etcdha_workflow::Cluster;
use etcdha_workflow::config::file::ClusterFile;
use etcdha_workflow::restore::{RebuildFile, ensure_reachable};

use super::backup::Backup;
use super::cluster::{self, ensure_members_remain, ensure_moment_is_same};
use super::remains::{collect_remains, without_lost};
use super::{RestoreClusterArgs, copied, lost_files, rebuild, undelete};
use crate::cli::error::{CliError, Outcome};
use crate::cli::output::{Output, sanitize};
use crate::cli::recover::{ForRestore, recover_for_restore};
use crate::cli::session::Session;
use crate::cli::snapshot::selection::Purpose;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

const NAME_HOSTS: &str = "or, if all masters are lost, name new hosts: --member NAME=ADDRESS";
const KEEP_ONLY_KEYS: &str = "if you have copied the old /etc/kubernetes there, move its manifests and \
                              its *.conf away, because a rebuild writes those again";

/// One run of `restore`, and what each of its repairs starts from.
pub(super) struct Restore<'a> {
    pub(super) args: &'a RestoreClusterArgs,
    pub(super) session: &'a Session,
    pub(super) output: &'a Output,
    pub(super) file: RebuildFile,
    /// The cluster of that file, with the members that are lost for good.
    pub(super) declared: Cluster,
    pub(super) inventory: Inventory,
    pub(super) intent: Intent,
    pub(super) backup: Backup<'a>,
}

pub(in crate::cli) fn restore_cluster(
    args: &RestoreClusterArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let common = &args.common;
    if let Some(only) = &args.undelete.only {
        return undelete::run(only, args, session, output);
    }
    common.ensure_bump()?;
    if let Some(deleted) = &common.source.moment.before_delete {
        undelete::suggest(deleted, output);
    }
    let own = cluster_source::read(session)?;
    if let Some(own) = &own {
        ensure_members_remain(&own.checked.spec, &args.without)?;
    } else if !common.source.has_identity() && !args.rebuild.names_hosts() {
        let fix = "or take the one in an encrypted backup: --identity FILE";
        return Err(cluster_source::no_file().fix(fix).fix(NAME_HOSTS));
    }
    ensure_moment_is_same(args, own.as_ref(), session)?;
    let mut backup = Backup::new(&common.source, args.files_from.as_ref(), session, output);
    let goal = goal(args, &mut backup)?;
    // A backup that is going to be needed is checked before any host is read.
    if (matches!(goal, Goal::Backup | Goal::Snapshot) || own.is_none())
        && let Err(error) = backup.open(Purpose::Restore)
    {
        return error.end(output);
    }
    backup.look_for_copy()?;
    let file = cluster_file(args, own, &mut backup)?;
    let declared = cluster_source::connect(file.file.checked.spec.clone(), session);
    ensure_members_remain(&declared, &args.without)?;
    session.run.fetch_receipts().map_err(receipt_error)?;
    let unfinished = session.run.unfinished();
    let intent = Intent {
        goal,
        without: args.without.clone(),
        replace_running: args.replace_running,
        unfinished: unfinished.and_then(|it| Procedure::of_plan(&it.receipt.plan.command)),
    };
    // The certificates for etcd may be among what is lost.
    let access = intent
        .needs_quorum_state()
        .then(|| etcd::access(&args.etcd, Some(&declared)));
    let (access, no_access) = match access.transpose() {
        Ok(access) => (access, None),
        Err(error) => (None, Some(error)),
    };
    let inventory = collect_remains(&declared, &args.without, access.as_ref(), session)?;
    let choice = choose(&inventory, &intent).map_err(|refusal| {
        let refusal = CliError::refusal(refusal);
        match no_access {
            Some(error) => {
                refusal.detail(format!("the members were not asked: {}", error.one_line()))
            }
            None => refusal,
        }
    })?;
    let restore = Restore {
        args,
        session,
        output,
        file,
        declared,
        inventory,
        intent,
        backup,
    };
    match choice {
        Choice::PutFilesBack => lost_files::run(restore),
        Choice::Recover { without } => restore.recover(without),
        Choice::UseBackup { warning } => restore.use_backup(warning),
    }
}

fn goal(args: &RestoreClusterArgs, backup: &mut Backup<'_>) -> Result<Goal, CliError> {
    let common = &args.common;
    let asks_for_backup = args.replace_running
        || args.from_other_cluster
        || common.bump_revision.is_some()
        || !common.source.moment.is_empty()
        || args.rebuild.names_hosts();
    Ok(if args.files_only {
        Goal::Files
    } else if asks_for_backup {
        Goal::Backup
    } else if common.source.has_location() && !backup.find()?.is_directory {
        Goal::Snapshot
    } else {
        Goal::Latest
    })
}

/// A restore of the data must work even if the files beside the snapshot are damaged, so they are opened
/// here only for an operator who has no cluster file.
fn cluster_file(
    args: &RestoreClusterArgs,
    own: Option<ClusterFile>,
    backup: &mut Backup<'_>,
) -> Result<RebuildFile, CliError> {
    let files = if own.is_none() { backup.files()? } else { None };
    let file = RebuildFile::choose(own, files.map(|it| &it.opened), &args.rebuild.new_hosts());
    let file = match file.map_err(cluster_source::file_error)? {
        Some(file) => file,
        None if args.rebuild.names_hosts() => copied::cluster_file(args, backup)?,
        None => {
            let error = cluster_source::no_file().detail("the backup has none either");
            return Err(error.fix(NAME_HOSTS));
        }
    };
    if file.contents.is_from_backup() && !args.rebuild.allow_unproven_origin {
        origin::ensure_runs_nothing_here(&file.file.checked.spec)?;
    }
    Ok(file)
}

impl Restore<'_> {
    /// Returns the cluster without the members that are lost for good.
    pub(super) fn remaining(&self) -> Cluster {
        without_lost(&self.declared, &self.intent.without)
    }

    fn recover(mut self, without: Vec<NodeName>) -> Outcome {
        let (args, common, output) = (self.args, &self.args.common, self.output);
        output.note("No quorum has answered, and the disks may have later writes than the backup.");
        let request = ForRestore {
            spec: self.declared.clone(),
            without,
            backups: self.backup.list()?,
            wait: args.wait,
            kubeconfig: args.kubeconfig.clone(),
            change: common.change,
            state: common.state.clone(),
            etcd: args.etcd.clone(),
        };
        match recover_for_restore(request, self.session, output) {
            Err(error) if error.is_refusal(RefusalId::NothingLeft) => {
                output.note(sanitize(&format!(
                    "The backup is used instead, because {}.",
                    error.reason()
                )));
                self.use_backup(None)
            }
            Err(error) if error.is_refused_before_any_change() => Err(error.fix(format!(
                "if that advice names a flag which restore lacks, run {} with it; to go back \
                     to the backup instead, add --replace-running",
                WorkflowRequest::recover()
            ))),
            outcome => outcome,
        }
    }

    fn use_backup(mut self, warning: Option<String>) -> Outcome {
        let source = match self.backup.open(Purpose::Restore) {
            Ok(source) => source,
            Err(error) => return error.end(self.output),
        };
        let target = target(
            &self.inventory,
            &self.intent,
            stated_digest(&source).as_deref(),
        );
        let (spec, names_hosts) = (self.remaining(), self.args.rebuild.names_hosts());
        let has_files = !matches!(target, Target::SetUp) && self.backup.files()?.is_some();
        let is_asked = names_hosts || self.backup.copy().is_some() || self.args.rebuild.new_keys;
        if let Some(lost) = decide(target, has_files, is_asked)? {
            let mut warnings = Vec::from_iter(warning);
            let files = match self.backup.take_files()? {
                Some(files) => files,
                None => copied::files(&mut self, &lost, &source, &mut warnings)?,
            };
            return rebuild::run(self, lost, (&source, files), warnings);
        }
        if names_hosts {
            ensure_reachable(&spec).map_err(|refusal| match refusal.id {
                RefusalId::HostIsAnother => refusal.or_else(KEEP_ONLY_KEYS),
                _ => refusal,
            })?;
            let error =
                CliError::usage("--member names a host that has a control plane or etcd's data");
            let fix = "run kubeadm reset there, which also deletes its keys, or leave --member out";
            return Err(error.fix(fix).fix(KEEP_ONLY_KEYS));
        }
        let backup = (self.backup.find()?, &source);
        let hosts = (self.declared, self.inventory);
        cluster::replace_data(self.args, hosts, backup, warning, self.session, self.output)
    }
}

/// Returns the SHA-256 at the end of a snapshot.
fn stated_digest(source: &Source) -> Option<String> {
    let mut digest = [0; 32];
    let start = source.file.metadata().ok()?.len().checked_sub(32)?;
    source.file.read_exact_at(&mut digest, start).ok()?;
    Some(hex(&digest))
}
