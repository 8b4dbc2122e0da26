//! `etcdha restore` for a cluster that has lost all its masters.

use std::sync::Arc;

use clap::Args;
use etcdha_backup::source::Source;
use etcdha_model::counted;
use etcdha_model::request::Query;
use etcdha_planner::commands::restore::rebuild::{
    FilesFrom, Lost, NewHost, NewKeys, RebuildRequest,
};
use etcdha_planner::examine::control_plane::ControlPlaneStatus;
use etcdha_planner::findings::lines;
use etcdha_workflow::apply::{self, ApplyRequest};
use etcdha_workflow::restore::{self as rebuild, PlannedRebuild, Reported};
use etcdha_workflow::{ObserveError, Refusal};
use serde::Serialize;

use super::backup::Files;
use super::dispatch::Restore;
use super::request::absolute_location;
use super::{RestoreClusterArgs, origin, refused};
use crate::cli::apply::request_for;
use crate::cli::change::{Change, Changed, Scope, checking, ensure_unlocked, is_reviewed};
use crate::cli::cluster_args::MemberFlag;
use crate::cli::error::Outcome;
use crate::cli::etcd;
use crate::cli::exit_code::ExitCode;
use crate::cli::member::ProgramArgs;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, sanitize};
use crate::cli::packages::PackagesArgs;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::{moment, remember_keys};
use crate::cli::status::print_control_plane;

/// The flags that only a rebuild has.
#[derive(Args, Debug)]
#[command(next_help_heading = "If all hosts are lost")]
pub(super) struct RebuildArgs {
    /// A bare host for etcd and, if that is stacked, the control plane; may be repeated. These
    /// replace the members of the cluster file
    #[arg(long, value_name = "NAME=ADDRESS", value_delimiter = ' ')]
    member: Vec<MemberFlag>,

    /// Make new CAs and keys in place of those that are lost; the plan says who then needs them
    #[arg(long, conflicts_with = "files_only")]
    pub(super) new_keys: bool,

    /// Checks of kubeadm whose errors are only warnings, comma-separated, such as NumCPU
    #[arg(long, value_name = "CHECKS", value_delimiter = ',')]
    ignore_preflight_errors: Vec<String>,

    /// Use a backup that may be forged, such as one whose signature is wrong or missing. Its files
    /// are used as root
    #[arg(long)]
    pub(super) allow_unproven_origin: bool,

    #[command(flatten)]
    packages: PackagesArgs,
    #[command(flatten)]
    program: ProgramArgs,
}

impl RebuildArgs {
    pub(super) fn names_hosts(&self) -> bool {
        !self.member.is_empty()
    }

    pub(super) fn new_hosts(&self) -> Vec<NewHost> {
        let new_host = |flag: &MemberFlag| NewHost {
            name: flag.name.clone(),
            address: flag.address,
            extra_addresses: flag.extra_addresses.clone(),
            ssh: flag.ssh.clone(),
        };
        self.member.iter().map(new_host).collect()
    }
}

/// Rebuilds the cluster on bare hosts. The plan repeats the `warnings`.
pub(super) fn run(
    restore: Restore<'_>,
    lost: Lost,
    (source, files): (&Source, Files),
    mut warnings: Vec<String>,
) -> Outcome {
    let (args, rebuilding) = (restore.args, &restore.args.rebuild);
    let (session, output, path) = (restore.session, restore.output, &restore.file.file.path);
    let data = (!lost.keeps_data()).then_some(source);
    let origin = origin::judge(&restore, &files, data)?;
    let mut request = request_for(restore.remaining(), path, &args.etcd, args.wait, session)?;
    request.packages = rebuilding.packages.open(output)?;
    request.add.program = rebuilding.program.open()?;
    request
        .ignored_checks
        .clone_from(&rebuilding.ignore_preflight_errors);
    request.is_reviewed = is_reviewed(args.common.change, output);
    // Two members are better than none, and the report names the risk.
    request.add.allow_two = true;
    warnings.extend(files.retired_keys_warning(&request.spec, &session.run));
    let rebuild = RebuildRequest {
        spec: request.spec.spec.clone(),
        cluster_file: restore.file.contents,
        cluster_file_path: request.file.clone(),
        lost,
        snapshot: absolute_location(&source.location)?,
        details: source.details(false),
        backup: Arc::new(files.opened),
        files_from: files.from,
        skip_hash_check: args.common.skip_hash_check,
        allow_newer: args.common.allow_newer,
        wait_seconds: request.add.wait_seconds,
        old_master: None,
        ca_place: None,
    };
    block_on(Box::pin(plan_and_apply(
        request,
        rebuild,
        (origin, warnings),
        source,
        args,
        session,
        output,
    )))?
}

async fn plan_and_apply(
    apply: ApplyRequest,
    request: RebuildRequest,
    (origin, warnings): (Result<String, Refusal>, Vec<String>),
    source: &Source,
    args: &RestoreClusterArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let scope = Scope::cluster(&apply.spec).and("frontend").and("nodes");
    ensure_unlocked(&session.run, &scope, args.common.change)?;
    let snapshot = request.snapshot.display().to_string();
    let new_keys = match &request.files_from {
        FilesFrom::Operator(new_keys) => new_keys.clone(),
        FilesFrom::Backup | FilesFrom::OtherBackup => NewKeys::default(),
    };
    let planning = rebuild::plan(apply, request, source.file.clone());
    let planned = checking("checking the backup and the hosts", output, planning).await;
    let mut planned: PlannedRebuild = planned.map_err(|error| match error {
        ObserveError::Refused(refusal) => refused(refusal),
        error => etcd::observe_error(error),
    })?;
    planned.plan.notes.splice(0..0, warnings);
    if !planned.plan.is_empty() {
        planned.plan.notes.insert(0, origin?);
        planned.plan.notes.extend(new_keys.advice());
    }
    let (spec, first_revision) = (planned.spec.clone(), planned.first_revision);
    let snapshot = (!planned.keeps_data).then_some(snapshot);
    let change = Change::new(planned.plan.clone(), args.common.change, session, scope);
    let change = change.shown_by_phase().with_targets(Vec::new());
    let changed = change.run_phases(output, async |active, events| {
        planned.apply(active, events).await
    });
    let receipt = match changed.await? {
        Changed::DryRun => return Ok(ExitCode::Done),
        Changed::Nothing => None,
        Changed::Applied(finished) => Some(finished.receipt.display().to_string()),
    };
    // The changes are complete, whatever else turns out to be wrong.
    session.run.succeeded();
    remember_keys(&spec, session);
    let mut report = RebuildReport {
        name: spec.name.clone(),
        moment: snapshot.as_ref().and_then(|_| moment::document(source)),
        snapshot,
        first_revision,
        receipt,
        new_keys,
        has_declared_backups: spec.backup.is_some(),
        nodes: None,
        control_plane: None,
    };
    if spec.control_planes().next().is_some() {
        let access = etcd::access(&args.etcd, Some(&spec))?;
        let waiting = output.progress("waiting for every node to renew its Lease");
        let kubeconfig = args.kubeconfig.as_deref();
        report.nodes = Some(
            rebuild::wait_for_leases(&spec, kubeconfig, None, first_revision, access.timeout).await,
        );
        waiting.done();
        let status = Box::pin(apply::verify(&spec, &access, &session.run, true)).await;
        report.control_plane = status
            .map_err(|error| etcd::cluster_error(&error))?
            .control_plane;
    }
    output.emit(&report)?;
    Ok(if report.problems().is_empty() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

struct RebuildReport {
    name: String,
    /// `None` if etcd has kept its own data.
    snapshot: Option<String>,
    moment: Option<v1::ChosenMoment>,
    first_revision: i64,
    /// `None` if there was nothing to do.
    receipt: Option<String>,
    new_keys: NewKeys,
    has_declared_backups: bool,
    /// `None` for an etcd without Kubernetes.
    nodes: Option<Reported>,
    control_plane: Option<ControlPlaneStatus>,
}

impl RebuildReport {
    fn problems(&self) -> Vec<String> {
        let silent = self.nodes.iter().flat_map(Reported::problems);
        let others = self.control_plane.iter().flat_map(|it| lines(&it.problems));
        let listed = self.nodes.iter().filter(|it| it.unchecked.is_none());
        let left_out = listed.filter_map(|nodes| self.new_keys.problem(&nodes.awaited));
        silent.chain(left_out).chain(others).collect()
    }
}

impl Report for RebuildReport {
    const KIND: &'static str = "RebuildResult";

    fn document(&self) -> impl Serialize {
        let nodes = self.nodes.clone().unwrap_or_default();
        v1::RebuildResult {
            result: self.receipt.as_ref().map_or("unchanged", |_| "applied"),
            snapshot: self.snapshot.clone(),
            moment: self.moment.clone(),
            first_revision: self.first_revision,
            reporting_nodes: nodes.renewed,
            silent_nodes: nodes.silent,
            problems: self.problems(),
            receipt: self.receipt.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        if let Some(status) = &self.control_plane {
            print_control_plane(page, status);
        }
        for advice in self
            .new_keys
            .advice()
            .iter()
            .filter(|_| self.receipt.is_some())
        {
            page.remark("note:", &sanitize(advice));
        }
        for problem in self.problems() {
            page.remark(&Style::Warn.paint("warning:"), &sanitize(&problem));
        }
        let name = sanitize(&self.name);
        page.line(match (&self.receipt, &self.snapshot) {
            (None, None) => format!(
                "The masters of cluster {name} have been rebuilt already, and etcd has kept its \
                 data. To replace that with the backup, add --replace-running."
            ),
            (None, _) => format!("Cluster {name} has been rebuilt from this backup already."),
            (_, Some(_)) => format!("Cluster {name} is rebuilt from its backup."),
            (_, None) => {
                format!("The masters of cluster {name} are rebuilt, and etcd has kept its data.")
            }
        });
        if let Some(nodes) = self.nodes.as_ref().filter(|it| it.unchecked.is_none()) {
            let all = counted(nodes.renewed + nodes.silent.len(), "node");
            page.line(format!(
                "The kubelet reports to it on {} of {all}.",
                nodes.renewed
            ));
        }
        if !self.has_declared_backups {
            let next = "Next: make sure that it is backed up again";
            page.hint(format!("{next}: {}", Query::Doctor));
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}
