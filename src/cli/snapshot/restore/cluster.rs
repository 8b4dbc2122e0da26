//! `etcdha snapshot restore --cluster`.

use std::path::Path;

use super::super::source;
use super::cluster_report::ClusterRestoreReport;
use super::request::{absolute, named};
use super::{RestoreArgs, read_with_news, refused};
use crate::cli::args::{ChangeArgs, EtcdArgs, GlobalArgs};
use crate::cli::change::{Change, Changed, Scope, backups};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::{cluster_source, etcd};
use crate::cluster::ClusterAccess;
use crate::model::{ClusterSpec, NodeName};
use crate::ops::cluster_restore::{
    BUMP, ClusterRestoreRequest, Observed, Planned, observe, observe_snapshot, plan,
};
use crate::ops::node_files::{local_node, operator_node};
use crate::ops::{Refusal, host_identity};
use crate::plan::{Action, World};

pub(super) fn run(args: &RestoreArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load_if_there(global)?.ok_or_else(cluster_source::no_file)?;
    let mut request = request(args, spec)?;
    let source = match source::open(&args.source, output) {
        Ok(source) => source,
        Err(unopened) => return unopened.end(output),
    };
    request.snapshot = named(&source.place)?;
    request.opened = Some(source.file);
    ClusterRestore::plan(request, &args.etcd, output)?.apply(args.change, &args.state.dir(), output)
}

/// A restore that is planned.
pub(in crate::cli) struct ClusterRestore {
    request: ClusterRestoreRequest,
    access: ClusterAccess,
    /// Its plan.
    pub(in crate::cli) planned: Planned,
    /// Of a recovery: whether every acknowledged write is certain to be in the snapshot.
    pub(in crate::cli) is_complete: Option<bool>,
}

impl ClusterRestore {
    /// Reads the snapshot, looks at every host, and plans.
    pub(in crate::cli) fn plan(
        request: ClusterRestoreRequest,
        etcd: &EtcdArgs,
        output: &Output,
    ) -> Result<Self, CliError> {
        let access = access(etcd, &request)?;
        let snapshot = read_with_news(&request.snapshot, output, |watch| {
            observe_snapshot(&request, watch)
        })?;
        let planned = block_on(async {
            let checking = output.progress("checking every host");
            let hosts = request.spec.all_but_workers();
            let hosts = hosts.filter(|member| !request.is_left_out(&member.name));
            host_identity::demand(&request.spec, hosts).map_err(or_without)?;
            let observed = observe(&request, snapshot, &access).await?;
            checking.done();
            if let Some(unknown) = observed.unknown(&request) {
                return Err(unknown_member(unknown, &request, &observed));
            }
            plan(&request, &observed).map_err(refused)
        })??;
        Ok(Self {
            request,
            access,
            planned,
            is_complete: None,
        })
    }

    /// Asks, restores and reports.
    pub(in crate::cli) fn apply(self, args: ChangeArgs, state: &Path, output: &Output) -> Outcome {
        let (request, planned) = (&self.request, self.planned);
        let members = request.spec.members.iter();
        let members = members.filter(|member| !request.is_left_out(&member.name));
        let world = World {
            nodes: members.map(local_node).chain([operator_node()]).collect(),
            access: Some(self.access),
            snapshot: request.opened.clone(),
            ..World::default()
        };
        let change = Change {
            plan: planned.plan.clone(),
            args,
            state,
            scope: Scope::cluster(&request.spec),
        };
        let restores = planned
            .plan
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::SwapData(_)));
        let mut report = match block_on(change.run(world, output))?? {
            Changed::DryRun => return Ok(ExitCode::Done),
            Changed::Nothing if args.dry_run => return Ok(ExitCode::Done),
            Changed::Nothing => ClusterRestoreReport::unchanged(request, &planned),
            Changed::Applied(applied) => {
                ClusterRestoreReport::applied(request, &planned, &applied, restores)?
            }
        };
        report.is_complete = self.is_complete;
        output.emit(&report)?;
        Ok(ExitCode::Done)
    }
}

/// A host that is lost for good can't be mounted.
fn or_without(mut refusal: Refusal) -> Refusal {
    if refusal.id == "host-root-missing" {
        refusal
            .fix
            .push_str("; if the host is lost for good: --without NAME");
    }
    refusal
}

/// A member that is given up may be missing in the cluster file, but somebody has to know it.
fn unknown_member(
    unknown: &NodeName,
    request: &ClusterRestoreRequest,
    observed: &Observed,
) -> CliError {
    let named = request.spec.etcd_members();
    let names = named.map(|member| member.name.to_string());
    let others = observed.outsiders.iter();
    let names: Vec<_> = names
        .chain(others.map(|other| other.name.clone()))
        .collect();
    let what = format!("--without: {unknown} is not an etcd member of the cluster file");
    CliError::usage(what).expected(format!("one of {}", names.join(", ")))
}

/// Fails where `--without` names every member.
pub(in crate::cli) fn demand_somebody(
    spec: &ClusterSpec,
    without: &[NodeName],
) -> Result<(), CliError> {
    let known: Vec<_> = spec.etcd_members().map(|member| &member.name).collect();
    let names: Vec<_> = known.iter().map(ToString::to_string).collect();
    if known.iter().all(|name| without.contains(name)) {
        return Err(CliError::usage("--without: nobody would be left")
            .expected(format!("fewer than {}", names.join(", "))));
    }
    Ok(())
}

fn request(args: &RestoreArgs, spec: ClusterSpec) -> Result<ClusterRestoreRequest, CliError> {
    demand_somebody(&spec, &args.without)?;
    let kubeconfig = args.kubeconfig.as_deref().map(absolute).transpose()?;
    Ok(ClusterRestoreRequest {
        snapshot: args.snapshot()?,
        opened: None,
        without: args.without.clone(),
        bump: args.bump_revision.unwrap_or(BUMP),
        skip_hash_check: args.skip_hash_check,
        allow_newer: args.allow_newer,
        replace_living: args.replace_living,
        wait_seconds: args.wait.as_secs(),
        kubeconfig,
        backup_dir: backups(&args.state.dir()),
        spec,
    })
}

/// The members themselves, whatever endpoints were named: each has to prove what it holds.
fn access(args: &EtcdArgs, request: &ClusterRestoreRequest) -> Result<ClusterAccess, CliError> {
    let mut access = etcd::access(args, Some(&request.spec))?;
    let members = request.members();
    access.endpoints = members
        .map(|member| request.spec.client_url(member))
        .collect();
    Ok(access)
}
