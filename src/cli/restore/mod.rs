//! `etcdha restore` for a cluster, and `etcdha snapshot restore` for one member.

mod backup;
mod cluster;
mod cluster_report;
mod copied;
mod dispatch;
mod lost_files;
mod origin;
mod rebuild;
mod remains;
mod report;
mod request;
mod undelete;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use etcdha_engine::Context;
use etcdha_inventory::restoring::MemberTarget;
use etcdha_model::{EtcdVersion, NodeName, PeerUrl, SnapshotLocation};
use etcdha_planner::commands::restore::cluster::DEFAULT_BUMP;
use etcdha_planner::commands::restore::member::{plan, restore_step};
use etcdha_workflow::snapshot::restore::{ObserveError, RestoreRequest, is_done, observe};

pub(in crate::cli) use self::cluster::{ClusterRestore, ensure_members_remain};
pub(in crate::cli) use self::dispatch::restore_cluster;
pub(in crate::cli) use self::remains::collect_remains;
use self::report::RestoreReport;
use self::request::absolute_location;
use crate::cli::apiserver::parse_wait;
use crate::cli::args::{ChangeArgs, EtcdArgs};
use crate::cli::change::{Change, Changed, Scope, StateArgs};
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::refused;
use crate::cli::snapshot::save::file_error;
use crate::cli::snapshot::selection::Purpose;
use crate::cli::snapshot::source::SourceArgs;
use crate::cli::snapshot::store_args::read_location_parser;

/// Make the data directory of one member from a snapshot, as etcdutl does
///
/// To restore a whole cluster, use `etcdha restore` instead.
///
/// The whole file is checked first. A directory that contains anything is never touched. Keys,
/// leases, users and roles are kept; members and alarms of the old cluster are dropped. The revision
/// increases, so that no client misses a change.
///
/// Never restore a single member of a running cluster: a restore creates a new cluster. Restore
/// every member from the same file, with the same flags except --name. Members restored from
/// different files reject each other, because the cluster token depends on the file. If you restore
/// some members with other tools, give all of them the same --initial-cluster-token, and
/// --bump-revision 1000000000 --mark-compacted.
///
/// Names, peer URLs and directories come from the cluster file where there is one.
///
/// Examples:
///   $ etcdha snapshot restore etcd.db --name m1
///   $ etcdha snapshot restore etcd.db --name m1 --initial-cluster m1=https://10.0.0.11:2380 \
///       --data-dir /var/lib/etcd
///
/// Exit codes: 0 restored, now or before; 1 failed and rolled back; 3 refused; 5 the snapshot is
/// damaged
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    common: CommonArgs,

    /// Name of the member [default: the cluster file's only member, else default]
    #[arg(long, value_name = "NAME", help_heading = "Target")]
    name: Option<String>,

    /// All members of the new cluster, comma-separated; a name with two URLs is listed twice
    /// [default: the cluster file's members, else NAME=http://localhost:2380]
    #[arg(
        long,
        value_name = "NAME=URL",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    initial_cluster: Vec<String>,

    /// Cluster token, the same for all members [default: made of the digest and the first revision]
    #[arg(long, value_name = "TOKEN", help_heading = "Target")]
    initial_cluster_token: Option<String>,

    /// Peer URLs of this member, comma-separated [default: those in the initial cluster]
    #[arg(
        long,
        value_name = "URL",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    initial_advertise_peer_urls: Vec<PeerUrl>,

    /// Data directory on the host [default: the cluster file's, else NAME.etcd]
    #[arg(long, value_name = "DIR", help_heading = "Target")]
    data_dir: Option<PathBuf>,

    /// Directory for the write-ahead log, for an etcd with --wal-dir [default: within the data
    /// directory]
    #[arg(long, value_name = "DIR", help_heading = "Target")]
    wal_dir: Option<PathBuf>,

    /// Owner of the files [default: etcd.service.user in an external topology; else the owner of
    /// the directory, or of the one that will hold it]
    #[arg(long, value_name = "USER[:GROUP]", help_heading = "Target")]
    owner: Option<String>,

    /// Release of etcd that will run on it; snapshots of newer ones are refused [default: the
    /// cluster file's]
    #[arg(long, value_name = "VERSION", help_heading = "Target")]
    etcd_version: Option<EtcdVersion>,
}

/// The flags of both ways to restore.
#[derive(Args, Debug)]
#[group(id = "restore")]
struct CommonArgs {
    #[command(flatten)]
    source: SourceArgs,

    /// Increase the revision by N and mark all earlier ones as compacted, so that watches fail and
    /// clients list again. For a single member, 0 keeps the revision [default: 1000000000]
    #[arg(long, value_name = "N", help_heading = "Behaviour")]
    bump_revision: Option<u64>,

    /// Accepted as in etcdutl; --bump-revision implies it
    #[arg(long, requires = "bump_revision", help_heading = "Behaviour")]
    mark_compacted: bool,

    /// Accept a file without a digest, such as a copy of member/snap/db, or with a wrong one
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        hide_default_value = true,
        hide_possible_values = true,
        action = clap::ArgAction::Set,
        help_heading = "Behaviour"
    )]
    skip_hash_check: bool,

    /// Accept a snapshot from a newer release than the etcd that will run on it
    #[arg(long, help_heading = "Behaviour")]
    allow_newer: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
}

impl CommonArgs {
    /// Returns the amount by which the revision increases.
    fn bump(&self) -> Result<u64, CliError> {
        if self.bump_revision == Some(0) && self.mark_compacted {
            let what = "--mark-compacted needs a bump, and --bump-revision is 0";
            return Err(CliError::usage(what).fix("leave one of them out"));
        }
        Ok(self.bump_revision.unwrap_or(DEFAULT_BUMP))
    }

    /// Fails for a whole cluster that is to keep its revision: its clients would miss changes.
    fn ensure_bump(&self) -> Result<(), CliError> {
        if self.bump()? == 0 {
            let what = "--bump-revision: the restore of a cluster always increases the revision";
            return Err(CliError::usage(what).found("0").expected("1 or more"));
        }
        Ok(())
    }
}

/// Bring the cluster back, with the repair that loses least
///
/// After a wrong deletion, --only brings back a namespace, an object or a prefix of keys, and stops
/// nothing. It saves etcd's own history first and looks there, so it needs no backup if it is run soon.
///
/// Without --only, it reads every host first. If hosts have lost files such as certificates or
/// manifests, but not their data, it only puts those files back. If etcd has lost its quorum, it
/// recovers the writes that are left on the disks, as `etcdha recover` does. Only if the backup has
/// more does it restore that. If the hosts are bare, it rebuilds them from the files in the backup;
/// Kubernetes' workers keep their pods. The backup also has the cluster file, if you have none.
///
/// A snapshot from etcdctl has no files. The rebuild then reads the cluster's settings from its data,
/// and takes the keys from --files-from, or from /etc/kubernetes/pki on the first new host.
///
/// Without FILE it takes the backups that the cluster file declares, or those on the hosts. To go back
/// to a certain state instead, name a snapshot or a moment. Everything that was written after it is
/// then lost. The plan begins with whose data that is, and with what will be lost.
///
/// The new data is written beside the old, which is kept. Until all members have been compared with
/// the snapshot, any failure puts everything back. If the command is interrupted, run it again.
///
/// Examples:
///   $ etcdha restore --only namespace/shop
///   $ etcdha restore --only secret/db -n shop --at '1 hour ago' --replace
///   $ etcdha restore --identity backup.key
///   $ etcdha restore --identity backup.key --before-delete namespace/shop --replace-running
///   $ etcdha restore etcd.db --without m3
///   $ etcdha restore --files-only
///   $ etcdha restore s3://etcd-backups/prod/ --identity backup.key --member m4=10.0.0.14
///   $ etcdha restore etcd.db --files-from pki.tar.gz --member m4=root@10.0.0.14
///
/// Exit codes: 0 restored, now or before; 1 failed and rolled back; 3 refused; 4 failed after
/// the point of no return, run it again; 5 the backup is damaged, or a problem remains
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct RestoreClusterArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(flatten)]
    undelete: undelete::UndeleteArgs,

    /// Members that are lost for good, comma-separated; the new cluster won't have them
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    without: Vec<NodeName>,

    /// Kubeconfig of an administrator [default: the nodes'
    /// /etc/kubernetes/admin.conf]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    kubeconfig: Option<PathBuf>,

    /// Replace a cluster that still has a quorum; everything written since the snapshot is lost
    #[arg(long, help_heading = "Behaviour")]
    replace_running: bool,

    /// Accept the data of another cluster, or data from a time with other Kubernetes CAs
    #[arg(long, help_heading = "Behaviour")]
    from_other_cluster: bool,

    /// How long to wait for programs to stop, for members to serve and for each
    /// apiserver
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    etcd: EtcdArgs,

    /// Only put back files that hosts have lost, and never touch the data; FILE is
    /// needed only if no other host has them
    #[arg(
        long,
        conflicts_with_all = ["member", "without", "replace_running", "bump_revision", "moment", "from_other_cluster"],
        help_heading = "Behaviour"
    )]
    files_only: bool,

    /// Take the CAs and keys from here, and only the data from FILE: another backup, or your copy of
    /// /etc/kubernetes/pki in a directory or a tar archive on this machine
    #[arg(long, value_name = "PLACE", value_parser = read_location_parser(), help_heading = "Behaviour")]
    files_from: Option<SnapshotLocation>,

    #[command(flatten)]
    rebuild: rebuild::RebuildArgs,
}

impl RestoreClusterArgs {
    pub(in crate::cli) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        let common = CommonArgs {
            source: SourceArgs::for_repair(call)?,
            change: call.shared.change,
            state: call.shared.state.clone(),
            ..call.defaults()?
        };
        Ok(Self {
            common,
            files_only: true,
            kubeconfig: call.shared.kubernetes.kubeconfig.clone(),
            wait: call.wait(),
            etcd: call.shared.etcd.clone(),
            ..call.defaults()?
        })
    }
}

pub(super) fn run(args: &RestoreArgs, session: &Session, output: &Output) -> Outcome {
    let mut request = args.request(session, output)?;
    let source = match args.common.source.open(Purpose::Snapshot, session, output) {
        Ok((_, source)) => source,
        Err(open_error) => return open_error.end(output),
    };
    request.snapshot = absolute_location(&source.location)?;
    request.opened = Some(source.file.clone());
    let observed = observe_with_progress(&request, output)?;
    let params = restore_step(&request, &observed).map_err(refused)?;
    let node = request.node.name.to_string();
    let context = Context {
        nodes: vec![request.node.clone()],
        hosts: session.hosts(),
        snapshot: request.opened.clone(),
        ..Context::default()
    };
    let report = RestoreReport::new(&params, &observed, &request)?;
    if is_done(&request, &observed, &context)? {
        if !args.common.change.dry_run {
            context.clean_up_restore(&node, &params)?;
        }
        output.emit(&report.unchanged())?;
        return Ok(ExitCode::Done);
    }
    let plan = plan(&request, &observed).map_err(refused)?;
    let change = Change::new(
        plan,
        args.common.change,
        session,
        Scope::initial_cluster(&params).and(report.lock_name()),
    );
    match block_on(change.run(context, output))?? {
        Changed::DryRun => {}
        Changed::Nothing => output.emit(&report)?,
        Changed::Applied(applied) => output.emit(&report.with_outcome(&applied))?,
    }
    Ok(ExitCode::Done)
}

/// Reads the snapshot and inspects the directories, showing progress.
fn observe_with_progress(
    request: &RestoreRequest,
    output: &Output,
) -> Result<MemberTarget, CliError> {
    read_with_progress(&request.snapshot, output, |watch| observe(request, watch))
}

/// Runs `read` on a file, showing progress.
fn read_with_progress<T>(
    file: &Path,
    output: &Output,
    read: impl FnOnce(&(dyn Fn(u64, u64) -> bool + Sync)) -> Result<T, ObserveError>,
) -> Result<T, CliError> {
    let progress = output.progress(format!("read {}", file.display()));
    let watch = |done: u64, total: u64| {
        progress.length(total);
        progress.position(done.min(total));
        !etcdha_host::interrupt::is_requested()
    };
    // Run inside the runtime, which handles signals.
    let observed = block_on(async { read(&watch) })?;
    match observed {
        Ok(observed) => {
            progress.done();
            Ok(observed)
        }
        Err(error) => {
            progress.failed();
            Err(match error {
                ObserveError::Interrupted => CliError::interrupted(),
                ObserveError::File(error) => file_error(
                    error,
                    "name a directory that is empty or not there yet, and files that can be read",
                ),
            })
        }
    }
}
