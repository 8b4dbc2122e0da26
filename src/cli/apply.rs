//! `etcdha apply`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_workflow::apply::{self, ApplyRequest};
use etcdha_workflow::control_plane::ControlPlaneStatus;
use etcdha_workflow::member::add::MemberAddRequest;
use etcdha_workflow::member::remove::MemberRemoveRequest;
use etcdha_workflow::{Cluster, ObserveError};
use serde::Serialize;

use super::apiserver::parse_wait;
use super::args::{ChangeArgs, EtcdArgs};
use super::change::{Change, Changed, Scope, StateArgs, StepEvents, run_error};
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::member::{ExistingArgs, MAX_LAG};
use super::output::json::v1;
use super::output::{Output, Page, Report, Style};
use super::runtime::block_on;
use super::session::Session;
use super::status::{json_control_plane, print_control_plane};
use super::undo::receipt_error;
use super::{cluster_source, etcd, secrets};

/// Make the hosts agree with the cluster file: an endpoint, more masters, more workers
///
/// Starts from a running kubeadm cluster with stacked etcd. It gives the cluster an endpoint that
/// outlives any master, joins the masters and workers that are missing, and replaces a master that
/// was reinstalled. It drains and resets a node with state: absent; one that is only missing from
/// the file is never removed. If the command is interrupted, run it again.
///
/// Example:
///   $ etcdha kubeadm discover m1 --member m2=10.0.0.12 --member m3=10.0.0.13
///   $ etcdha apply
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied, 5 a problem remains
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ApplyArgs {
    /// Checks of kubeadm join whose errors are only warnings, comma-separated, such as NumCPU
    #[arg(
        long,
        value_name = "CHECKS",
        value_delimiter = ',',
        help_heading = "Behaviour"
    )]
    ignore_preflight_errors: Vec<String>,

    /// How long to wait for a member to start or stop, and for a node to be drained
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    /// Allow a cluster with two voting members, although both must be up for any write
    #[arg(long, help_heading = "Behaviour")]
    allow_two: bool,

    /// Remove an absent master although the next failure would then stop all writes
    #[arg(long, help_heading = "Behaviour")]
    allow_quorum_risk: bool,

    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

struct ApplyReport {
    /// `None` if there was nothing to do.
    receipt: Option<PathBuf>,
    control_plane: Option<ControlPlaneStatus>,
}

impl Report for ApplyReport {
    const KIND: &'static str = "ApplyResult";

    fn document(&self) -> impl Serialize {
        v1::ApplyResult {
            result: self.receipt.as_ref().map_or("unchanged", |_| "applied"),
            receipt: self.receipt.as_ref().map(|it| it.display().to_string()),
            control_plane: self.control_plane.as_ref().map(json_control_plane),
            problems: self.problems().to_vec(),
        }
    }

    fn page(&self, page: &mut Page) {
        if self.receipt.is_none() {
            page.line("Nothing to do.");
        }
        if let Some(status) = &self.control_plane {
            print_control_plane(page, status);
        }
        for problem in self.problems() {
            page.remark(&Style::Warn.paint("warning:"), problem);
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {}", receipt.display()));
        }
    }
}

impl ApplyReport {
    fn problems(&self) -> &[String] {
        self.control_plane.as_ref().map_or(&[], |it| &it.problems)
    }
}

pub(super) fn run(args: &ApplyArgs, session: &Session, output: &Output) -> Outcome {
    let file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
    let path = std::path::absolute(file.path)?;
    let mut spec = cluster_source::connect(file.checked.spec, session);
    let declaration = apply::declare_default_endpoint(&mut spec, &path);
    let request = ApplyRequest {
        declaration: declaration.map_err(etcd::observe_error)?,
        ..request(args, &spec, session)
    };
    session.run.fetch_receipts().map_err(receipt_error)?;
    block_on(async {
        let checking = output.progress("checking the cluster and the hosts");
        let access = etcd::access(&args.etcd, Some(&spec));
        // Without a cluster there is no CA either, and the refusal says more.
        let checked = Box::pin(apply::check(request)).await;
        let (checked, access) = (checked.map_err(etcd::observe_error)?, access?);
        let planned = Box::pin(checked.plan(&access)).await;
        if matches!(planned, Ok(_) | Err(ObserveError::Refused(_))) {
            checking.done();
        }
        let planned = planned.map_err(etcd::observe_error)?;
        let change = Change {
            plan: planned.plan.clone(),
            args: args.change,
            run: &session.run,
            scope: Scope::cluster(&spec).and("frontend").and("nodes"),
        };
        let receipt = match change.confirm(output)? {
            Some(Changed::Nothing) if !args.change.dry_run => {
                change.plan.notes.iter().for_each(|note| output.warn(note));
                None
            }
            Some(_) => return Ok(ExitCode::Done),
            None => {
                let (active, guard) = change.begin(Some(Vec::new()), output)?;
                let receipt = active.receipt().to_owned();
                let events = StepEvents::new(output, &change.plan);
                let results = Box::pin(planned.apply(active, &events)).await;
                guard.disarm();
                results.map_err(|error| run_error(error, &session.run))?;
                Some(receipt)
            }
        };
        let verified = apply::verify(&spec, &access, &session.run, receipt.is_some());
        let control_plane = Box::pin(verified).await;
        let report = ApplyReport {
            receipt,
            control_plane: control_plane.map_err(|error| etcd::cluster_error(&error))?,
        };
        output.emit(&report)?;
        if report.problems().is_empty() {
            return Ok(ExitCode::Done);
        }
        // The changes are complete, whatever else is wrong.
        session.run.succeeded();
        Ok::<_, CliError>(ExitCode::Problems)
    })?
}

fn request(args: &ApplyArgs, spec: &Cluster, session: &Session) -> ApplyRequest {
    let (run, wait_seconds) = (&session.run, args.wait.as_secs());
    ApplyRequest {
        spec: spec.clone(),
        declaration: None,
        ignored_checks: args.ignore_preflight_errors.clone(),
        add: MemberAddRequest {
            spec: spec.clone(),
            names: Vec::new(),
            max_lag: MAX_LAG,
            wait_seconds,
            allow_two: args.allow_two,
            passphrase: secrets::ca_passphrase(),
            replace_certificates: args.existing.replace_certificates,
            backup_dir: run.backups(),
            kubeconfig: None,
            existing: args.existing.options(run.state()),
        },
        remove: MemberRemoveRequest {
            spec: spec.clone(),
            who: String::new(),
            rejoins: true,
            keep_apiservers: false,
            allow_quorum_risk: args.allow_quorum_risk,
            wait_seconds,
            kubeconfig: None,
            receipts: run.receipts(),
            backup_dir: run.backups(),
        },
    }
}
