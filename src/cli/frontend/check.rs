//! `etcdha frontend check`.

use clap::Args;
use etcdha_model::Severity;
use etcdha_model::counted;
use etcdha_workflow::frontend::local::{Check, check};
use serde::Serialize;

use super::controller_client::{ControllerClientArgs, observed_health};
use super::frontend_error;
use super::on_nodes::{self, NodesArgs};
use super::target::TargetArgs;
use crate::cli::args::TimeoutArgs;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Check the front end: its file, the kernel, and every connection to the apiservers
///
/// Asks each apiserver for its health, directly and through the virtual address, and says what gets
/// in the way if the kernel knows it. Checks the apiservers' certificates for the address or name
/// that clients use. Also reports what the controller sees, if it runs. On a machine that is not a
/// node and has no front end, it checks the nodes of the cluster file by ssh.
///
/// Examples:
///   $ etcdha frontend check
///   $ etcdha frontend check w1 w2
///
/// Exit codes: 0 no errors, 1 failed, 3 refused, 5 errors were found
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    nodes: NodesArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    #[command(flatten)]
    controller: ControllerClientArgs,
}

struct CheckReport(Check);

impl Report for CheckReport {
    const KIND: &'static str = "FrontendCheck";

    fn document(&self) -> impl Serialize {
        let findings = self.0.findings.iter().map(|finding| v1::FrontendFinding {
            severity: finding.severity.as_str(),
            id: finding.rule.id(),
            message: &finding.message,
            fix: &finding.fix,
        });
        v1::FrontendCheck {
            plane: self.0.plane.as_str(),
            tried: self.0.tried,
            findings: findings.collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        for found in &self.0.findings {
            page.finding(found, None, None);
        }
        let errors = Severity::Error.count_in(&self.0.findings);
        page.line(format!(
            "{}; {} tried.",
            counted(errors, "error"),
            counted(self.0.tried, "connection")
        ));
    }
}

pub(super) fn run(args: &CheckArgs, session: &Session, output: &Output) -> Outcome {
    if let Some(cluster) = args.nodes.cluster(&args.target, session)? {
        let timeout = format!("--timeout={}ms", args.timeout.timeout.as_millis());
        let command = ["check", &args.controller.flag(), &timeout];
        return on_nodes::run(&cluster, &args.nodes, &command, session, output);
    }
    let target = args.target.resolve(session)?;
    let report = args.controller.query(&target.frontend)?;
    let expected = args.controller.expected(report.as_ref())?;
    let mut seen = report.as_ref().map(observed_health).unwrap_or_default();
    let absence = args.controller.missing_controller(report.as_ref());
    seen.absent = absence.filter(|it| it.is_error).map(|it| it.message);
    let checked = block_on(check(
        &target.frontend,
        &target.warnings,
        &expected,
        &seen,
        args.timeout.timeout,
    ))?;
    let checked = checked.map_err(frontend_error)?;
    let is_ok = checked
        .findings
        .iter()
        .all(|finding| finding.severity != Severity::Error);
    output.emit(&CheckReport(checked))?;
    Ok(if is_ok {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
