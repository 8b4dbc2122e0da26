//! Code shared by `repoint` and `rollback`: the flags, the rolling update and its report.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Applied, Context};
use etcdha_inventory::repointing::Repointing;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, NodeName, parse_duration};
use etcdha_planner::commands::repoint::plan;
use etcdha_planner::request::{EtcdTlsFiles, RepointRequest, ServerSelection};
use etcdha_steps::{Action, Outcome as StepOutcome, Plan};
use etcdha_workflow::Cluster;
use etcdha_workflow::apiserver::nodes::control_plane;
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::member::repoint::{bootstrap_warnings, observe};
use etcdha_workflow::request::ApiserverRequest;
use serde::Serialize;

use crate::cli::args::{ChangeArgs, EtcdArgs};
use crate::cli::change::{Change, Changed, Scope, StateArgs, checking};
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::change_request;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

/// Flags of both commands.
#[derive(Args, Debug)]
pub(super) struct RollArgs {
    /// Nodes whose apiservers to change, in this order; default: all in the cluster file
    #[arg(value_name = "NODE", value_delimiter = ',')]
    names: Vec<NodeName>,

    /// How long to wait for an apiserver to restart and be ready before its old manifest is put
    /// back
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    /// Accept another cluster that holds the same data as the one the apiservers serve now
    #[arg(long, help_heading = "Behaviour")]
    migrate: bool,

    /// Kubeconfig of an administrator [default: the nodes' /etc/kubernetes/admin.conf]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    kubeconfig: Option<PathBuf>,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

impl RollArgs {
    pub(super) fn for_repair(names: &[NodeName], call: &RepairCall<'_>) -> Self {
        Self {
            names: names.to_vec(),
            wait: call.wait(),
            migrate: false,
            kubeconfig: call.shared.kubernetes.kubeconfig.clone(),
            change: call.shared.change,
            state: call.shared.state.clone(),
            etcd: call.shared.etcd.clone(),
        }
    }
}

pub(in crate::cli) fn parse_wait(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(wait) if wait < Duration::from_secs(1) => Err("expected at least 1s".to_owned()),
        Ok(wait) => Ok(wait),
        Err(error) => Err(error.to_string()),
    }
}

/// The result of a rolling update of the apiservers.
struct RollReport {
    command: &'static str,
    name: String,
    rows: Vec<Row>,
    receipt: Option<String>,
}

/// The result for one apiserver.
pub(in crate::cli) struct Row {
    node: String,
    servers: Vec<String>,
    label: String,
    changed: bool,
    verification: Option<String>,
}

impl Row {
    pub(in crate::cli) fn document(&self) -> v1::RepointedApiserver<'_> {
        v1::RepointedApiserver {
            node: &self.node,
            etcd_servers: &self.servers,
            changed: self.changed,
            proof: self.verification.as_deref(),
        }
    }

    /// Prints the rows as a table, followed by the verification results.
    pub(in crate::cli) fn table(rows: &[Self], page: &mut Page) {
        let mut table = Table::new(["APISERVER", "RESULT", "ETCD ENDPOINTS"]);
        for row in rows {
            let result = if row.changed {
                "repointed"
            } else {
                "as it was"
            };
            table.row([row.node.clone(), result.to_owned(), row.label.clone()]);
        }
        page.table(&table);
        for verification in rows.iter().filter_map(|row| row.verification.as_ref()) {
            page.line(sanitize(verification));
        }
    }
}

impl Report for RollReport {
    const KIND: &'static str = "ApiserverRepointResult";

    fn document(&self) -> impl Serialize {
        v1::ApiserverRepointResult {
            cluster: &self.name,
            command: self.command,
            apiservers: self.rows.iter().map(Row::document).collect(),
            receipt: self.receipt.as_deref(),
        }
    }

    fn page(&self, page: &mut Page) {
        Row::table(&self.rows, page);
        if self.receipt.is_none() {
            page.line("Nothing to do: every apiserver named already uses the requested etcd.");
            return;
        }
        page.hint(format!(
            "Next: check it with {}; to revert: {}",
            Query::Status,
            RepointRequest::new(ServerSelection::Previous)
        ));
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

/// Observes, plans and applies.
pub(super) fn roll(
    args: &RollArgs,
    target: impl FnOnce(&ClusterSpec) -> ServerSelection,
    files: EtcdTlsFiles,
    session: &Session,
    output: &Output,
) -> Outcome {
    let spec = cluster_source::load(session)?;
    session.run.fetch_receipts().map_err(receipt_error)?;
    let target = target(&spec);
    let access = access(args, &spec, &target)?;
    let kubeconfig = args.kubeconfig.as_ref();
    let kubeconfig = kubeconfig.map(std::path::absolute).transpose()?;
    let request = RepointRequest {
        names: names(args, &spec)?,
        files,
        migrate: args.migrate,
        ..RepointRequest::new(target)
    };
    let request = ApiserverRequest {
        kubeconfig,
        ..change_request(&spec, &args.state.dir(), args.wait, request)
    };
    block_on(async {
        let observed = checking(
            "checking the apiservers and their etcd",
            output,
            observe(&request, &access),
        )
        .await;
        let observed = observed.map_err(etcd::observe_error)?;
        let mut plan = plan(&request.planning(), Some(&observed)).map_err(CliError::refusal)?;
        if !plan.is_empty() {
            plan.notes
                .extend(bootstrap_warnings(&request, &access).await);
        }
        apply(args, &request, &observed, plan, session, output).await
    })?
}

/// Returns the etcd connection settings. They are only needed if the target depends on the member
/// list; otherwise each apiserver's own files are used.
fn access(
    args: &RollArgs,
    spec: &Cluster,
    target: &ServerSelection,
) -> Result<ClusterAccess, CliError> {
    if target.needs_members() {
        etcd::access(&args.etcd, Some(spec))
    } else {
        Ok(ClusterAccess {
            endpoints: Vec::new(),
            tls: None,
            credentials: None,
            hosts: spec.hosts.clone(),
            timeout: args.etcd.timeout.timeout,
        })
    }
}

/// Returns the requested nodes; by default all that have an apiserver.
fn names(args: &RollArgs, spec: &ClusterSpec) -> Result<Vec<NodeName>, CliError> {
    let known: Vec<_> = control_plane(spec)
        .map(|member| member.name.clone())
        .collect();
    if known.is_empty() {
        return Err(
            CliError::usage("no node of the cluster file has the role control-plane")
                .fix("declare one: roles: [control-plane]"),
        );
    }
    if args.names.is_empty() {
        return Ok(known);
    }
    match args.names.iter().find(|name| !known.contains(name)) {
        None => Ok(args.names.clone()),
        Some(unknown) => {
            let names: Vec<_> = known.iter().map(ToString::to_string).collect();
            let what = format!("{unknown} is not a control plane node of the cluster file");
            Err(CliError::usage(what)
                .expected(format!("one of {}", names.join(", ")))
                .fix("add it under members: with roles: [control-plane]"))
        }
    }
}

async fn apply(
    args: &RollArgs,
    request: &ApiserverRequest,
    observed: &Repointing,
    plan: Plan,
    session: &Session,
    output: &Output,
) -> Outcome {
    let mut nodes = request.spec.nodes(control_plane(&request.spec));
    nodes.push(operator_node());
    let context = Context {
        nodes,
        hosts: request.spec.hosts.clone(),
        ..Context::default()
    };
    let change = Change::new(
        plan.clone(),
        args.change,
        session,
        Scope::cluster(&request.spec),
    );
    let report = match change.run(context, output).await? {
        Changed::DryRun => return Ok(ExitCode::Done),
        Changed::Nothing => report(request, observed, &plan, None),
        Changed::Applied(applied) => report(request, observed, &plan, Some(&applied)),
    };
    output.emit(&report)?;
    Ok(ExitCode::Done)
}

fn report(
    request: &ApiserverRequest,
    observed: &Repointing,
    plan: &Plan,
    applied: Option<&Applied>,
) -> RollReport {
    RollReport {
        // The schema of the document names these two values.
        command: match request.selection {
            ServerSelection::Previous => "apiserver rollback",
            _ => "apiserver repoint",
        },
        name: request.spec.name.clone(),
        rows: rows(observed, plan, applied),
        receipt: applied.map(|applied| applied.receipt_path.display().to_string()),
    }
}

/// Returns the result for each selected apiserver.
pub(in crate::cli) fn rows(
    observed: &Repointing,
    plan: &Plan,
    applied: Option<&Applied>,
) -> Vec<Row> {
    let verification_of = |node: &str| {
        let outcomes = &applied?.outcomes;
        let steps = plan.steps.iter().zip(outcomes);
        let mut verifications = steps.filter(|(step, _)| {
            step.on.name() == node && matches!(step.action, Action::ProveWriteThrough(_))
        });
        verifications.find_map(|(_, outcome)| match outcome {
            StepOutcome::Noted { text } => Some(format!("{node}: {text}")),
            _ => None,
        })
    };
    let is_repointed = |node: &str| {
        let mut steps = plan.steps.iter().filter(|step| step.on.name() == node);
        steps.any(|step| matches!(step.action, Action::RepointApiserver(_)))
    };
    let rows = observed.nodes.iter().filter_map(|node| {
        let wanted = node.desired.as_ref()?.as_ref().ok()?;
        let name = node.name.to_string();
        Some(Row {
            servers: wanted.settings.etcd.flags.servers.clone(),
            label: wanted.label.clone(),
            changed: is_repointed(&name),
            verification: verification_of(&name),
            node: name,
        })
    });
    rows.collect()
}
