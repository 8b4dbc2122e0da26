//! The flags of maintenance commands, and their way from a cluster file to a result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::Context;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_planner::Request;
use etcdha_planner::commands::release::is_repair;
use etcdha_steps::Plan;
use etcdha_workflow::maintenance::{self, RollingRequest};
use etcdha_workflow::{Cluster, ObserveError};

use super::SnapshotFirst;
use crate::cli::apiserver::parse_wait;
use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{
    Change, ChangeResult, Changed, Scope, StateArgs, is_reviewed, nothing_to_do,
};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

#[derive(Args, Debug)]
pub(in crate::cli) struct MaintenanceArgs {
    #[command(flatten)]
    pub(in crate::cli) change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    pub(in crate::cli) etcd: EtcdArgs,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct RollingArgs {
    /// Go on although writes or the API pause meanwhile, or another node is cordoned or not ready
    #[arg(long, help_heading = "Behaviour")]
    allow_quorum_risk: bool,

    /// How long to wait until a member or an apiserver serves again
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    pub(in crate::cli) common: MaintenanceArgs,
    #[command(flatten)]
    kubernetes: KubeconfigArgs,
}

/// The sentences with which a command ends.
#[derive(Clone, Copy)]
pub(in crate::cli) struct Results<'a> {
    /// What is true when the plan has been applied.
    pub(in crate::cli) done: &'a str,
    /// Why a plan has no steps, to follow "Nothing to do:".
    pub(in crate::cli) unneeded: &'a str,
}

/// A command that has connected to its cluster.
pub(in crate::cli) struct Maintenance<'a> {
    pub(in crate::cli) spec: Cluster,
    pub(in crate::cli) file: PathBuf,
    pub(in crate::cli) access: ClusterAccess,
    pub(in crate::cli) snapshot: Option<&'a SnapshotFirst>,
    change: ChangeArgs,
    session: &'a Session,
    output: &'a Output,
}

impl MaintenanceArgs {
    /// Reads the cluster file, which must have the nodes that the command `names`.
    pub(in crate::cli) fn connect<'a>(
        &self,
        names: &[NodeName],
        session: &'a Session,
        output: &'a Output,
    ) -> Result<Maintenance<'a>, CliError> {
        let file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
        Ok(Maintenance {
            file: std::path::absolute(file.path)?,
            ..self.connect_to(file.checked.spec, names, session, output)?
        })
    }

    /// Like [`MaintenanceArgs::connect`], for a command that does not edit the cluster file.
    pub(in crate::cli) fn connect_to<'a>(
        &self,
        spec: ClusterSpec,
        names: &[NodeName],
        session: &'a Session,
        output: &'a Output,
    ) -> Result<Maintenance<'a>, CliError> {
        cluster_source::ensure_known_nodes(names, &spec)?;
        let spec = cluster_source::connect(spec, session);
        let access = etcd::access(&self.etcd, Some(&spec))?;
        Ok(Maintenance::new(spec, access, self.change, session, output))
    }
}

impl RollingArgs {
    pub(in crate::cli) fn request(&self, spec: &Cluster, session: &Session) -> RollingRequest {
        RollingRequest {
            spec: spec.clone(),
            allow_quorum_risk: self.allow_quorum_risk,
            is_reviewed: is_reviewed(self.common.change, &session.output()),
            wait_seconds: self.wait.as_secs(),
            kubeconfig: self.kubernetes.kubeconfig.clone(),
            interrupted: session.run.interrupted().cloned().map(Box::new),
        }
    }
}

impl<'a> Maintenance<'a> {
    pub(in crate::cli) fn new(
        spec: Cluster,
        access: ClusterAccess,
        change: ChangeArgs,
        session: &'a Session,
        output: &'a Output,
    ) -> Self {
        Self {
            spec,
            file: PathBuf::new(),
            access,
            snapshot: None,
            change,
            session,
            output,
        }
    }

    /// As [`Maintenance::run`], for a plan that takes the members in turn.
    pub(in crate::cli) fn roll(
        &self,
        args: &RollingArgs,
        results: Results<'_>,
        request: &Request,
    ) -> Outcome {
        let rolling = args.request(&self.spec, self.session);
        self.run(
            results,
            maintenance::plan(request, &rolling, Some(&self.file), &self.access),
        )
    }

    /// Plans, asks and applies.
    pub(in crate::cli) fn run(
        &self,
        results: Results<'_>,
        planning: impl Future<Output = Result<Plan, ObserveError>>,
    ) -> Outcome {
        block_on(async {
            let plan = self.check(planning).await?;
            Box::pin(self.apply(plan, results)).await
        })?
    }

    /// As [`Maintenance::roll`], for a change of release. If members have to be repaired first, the
    /// rest can only be planned when they serve.
    pub(in crate::cli) fn change_release(
        &self,
        args: &RollingArgs,
        results: Results<'_>,
        request: &Request,
    ) -> Outcome {
        let mut rolling = args.request(&self.spec, self.session);
        block_on(async {
            let file = Some(self.file.as_path());
            let first = self
                .check(maintenance::plan(request, &rolling, file, &self.access))
                .await?;
            if !is_repair(&first) {
                return Box::pin(self.apply(first, results)).await;
            }
            let Some(receipt) = Box::pin(self.carry_out(first, results)).await? else {
                return Ok(ExitCode::Done);
            };
            rolling.interrupted = None;
            let rest = self
                .check(maintenance::plan(request, &rolling, file, &self.access))
                .await;
            match rest
                .map_err(|error| error.after("the members that were down serve again", &receipt))?
            {
                rest if rest.is_empty() => self.report(&receipt, results),
                rest => Box::pin(self.apply(rest, results)).await,
            }
        })?
    }

    /// Plans, and shows that as progress.
    pub(in crate::cli) async fn check<T>(
        &self,
        planning: impl Future<Output = Result<T, ObserveError>>,
    ) -> Result<T, CliError> {
        let checking = self.output.progress("checking the cluster");
        let plan = Box::pin(planning).await;
        if matches!(plan, Ok(_) | Err(ObserveError::Refused(_))) {
            checking.done();
        }
        plan.map_err(etcd::observe_error)
    }

    pub(in crate::cli) async fn apply(&self, plan: Plan, results: Results<'_>) -> Outcome {
        let receipt = self.carry_out(plan, results).await?;
        receipt.map_or(Ok(ExitCode::Done), |receipt| self.report(&receipt, results))
    }

    /// Ends a run whose plan is carried out, but leaves work for a later run. A dry run only shows that.
    pub(in crate::cli) fn end_with_problems(&self) -> ExitCode {
        if self.change.dry_run {
            return ExitCode::Done;
        }
        self.session.run.succeeded();
        ExitCode::Problems
    }

    fn report(&self, receipt: &Path, results: Results<'_>) -> Outcome {
        self.output.emit(&ChangeResult::Applied(receipt))?;
        if self.output.quiet && !self.output.format.is_machine() {
            self.output.raw(&format!("{}\n", sanitize(results.done)))?;
        }
        self.output.note(results.done);
        self.output.note(format!("Receipt: {}", receipt.display()));
        Ok(ExitCode::Done)
    }

    /// Asks and applies. Returns the path of the receipt, if anything was changed.
    async fn carry_out(
        &self,
        plan: Plan,
        results: Results<'_>,
    ) -> Result<Option<PathBuf>, CliError> {
        let (spec, output) = (&self.spec, self.output);
        let context = Context {
            access: Some(self.access.clone()),
            ..spec.context_for(&plan)
        };
        let mut change = Change {
            plan,
            args: self.change,
            run: &self.session.run,
            scope: Scope::cluster(spec),
        };
        let saves = self
            .snapshot
            .map(|it| it.announce(&mut change))
            .transpose()?
            == Some(true);
        match change.confirm(output)? {
            Some(Changed::Nothing) if !self.change.dry_run => {
                change.plan.notes.iter().for_each(|note| output.note(note));
                return nothing_to_do(results.unneeded, output).map(|_| None);
            }
            Some(_) => return Ok(None),
            None => {}
        }
        if let Some(snapshot) = self.snapshot.filter(|_| saves) {
            snapshot.save(&spec.name, &self.access, output).await?;
        }
        Ok(match change.run_without_prompt(context, output).await? {
            Changed::Applied(applied) => Some(applied.receipt_path),
            _ => None,
        })
    }
}
