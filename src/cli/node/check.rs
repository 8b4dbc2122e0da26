//! `etcdha node check`.

use clap::Args;
use etcdha_inventory::host_check::{CheckedNode, NodeCheckReport};
use etcdha_model::host::Finding;
use etcdha_model::{NodeName, Severity};
use etcdha_workflow::node::check::check;
use serde::Serialize;

use crate::cli::cluster_source::{ensure_known_nodes, load_optional, no_file};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, Table, errors_and_warnings};
use crate::cli::session::Session;

/// Check whether hosts are ready for etcd and Kubernetes
///
/// Checks swap, kernel modules, sysctls, ports, fsync latency, clocks, name resolution, the
/// kubelet, the container runtime, firewalls between the nodes, and data left by an earlier member.
/// It checks this machine and all hosts with ssh: in parallel. Nothing is changed; the disk is
/// measured with a temporary file.
///
/// Examples:
///   $ etcdha node check
///   $ etcdha node check m2 m3 -o json | jq '.findings[].rule'
///
/// Exit codes: 0 nothing is wrong, or only warnings, 3 a host is not the one in the cluster file, 5
/// an error was found
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CheckArgs {
    /// Nodes of the cluster file [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeName>,
}

struct CheckDocument(NodeCheckReport);

impl CheckDocument {
    fn count(&self, severity: Severity) -> usize {
        severity.count_in(&self.0.findings)
    }
}

impl Report for CheckDocument {
    const KIND: &'static str = "NodeCheck";

    fn document(&self) -> impl Serialize {
        let report = &self.0;
        v1::NodeCheck {
            healthy: report.findings.is_empty(),
            errors: self.count(Severity::Error),
            warnings: self.count(Severity::Warning),
            nodes: report.nodes.iter().map(node).collect(),
            not_checked: report.not_checked.iter().map(ToString::to_string).collect(),
            findings: report.findings.iter().map(finding).collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        if !self.0.nodes.is_empty() {
            page.table(&table(&self.0));
            page.blank();
        }
        for found in &self.0.findings {
            page.finding(found, Some(found.location.as_str()), None);
        }
        page.line(if self.0.findings.is_empty() {
            format!("{}.", Style::Good.paint("Nothing is wrong"))
        } else {
            errors_and_warnings(&self.0.findings)
        });
        if !self.0.not_checked.is_empty() {
            let names: Vec<_> = self.0.not_checked.iter().map(NodeName::as_str).collect();
            page.line(format!(
                "Not checked: {}. Only their files are here: run this there, or set ssh: in the cluster file.",
                names.join(", ")
            ));
        }
    }
}

fn node(node: &CheckedNode) -> v1::CheckedNode {
    let millis = |time: std::time::Duration| time.as_secs_f64() * 1000.0;
    v1::CheckedNode {
        name: node.name.to_string(),
        clock_ahead_milliseconds: node.clock_ahead,
        disk_p50_milliseconds: node.disk.map(|disk| millis(disk.p50)),
        disk_p99_milliseconds: node.disk.map(|disk| millis(disk.p99)),
    }
}

fn finding(found: &Finding) -> v1::NodeFinding {
    v1::NodeFinding {
        rule: found.rule.id(),
        name: found.rule.name(),
        severity: found.severity.as_str(),
        node: found.location.to_string(),
        message: found.message.clone(),
        fix: found.fix.clone(),
    }
}

fn table(report: &NodeCheckReport) -> Table {
    let mut table = Table::new([
        "NODE", "DISK P50", "DISK P99", "CLOCK", "ERRORS", "WARNINGS",
    ]);
    for node in &report.nodes {
        let millis = |time: std::time::Duration| format!("{:.1} ms", time.as_secs_f64() * 1000.0);
        let count = |severity| {
            let found = report.findings.iter();
            let found = found.filter(|it| it.location == node.name && it.severity == severity);
            found.count().to_string()
        };
        table.row([
            node.name.to_string(),
            node.disk.map(|disk| millis(disk.p50)).unwrap_or_default(),
            node.disk.map(|disk| millis(disk.p99)).unwrap_or_default(),
            format!("{:+} ms", node.clock_ahead),
            count(Severity::Error),
            count(Severity::Warning),
        ]);
    }
    table
}

pub(super) fn run(args: &CheckArgs, session: &Session, output: &Output) -> Outcome {
    let spec = load_optional(session)?.ok_or_else(no_file)?;
    ensure_known_nodes(&args.nodes, &spec)?;
    let report = CheckDocument(check(&spec, &args.nodes).map_err(CliError::from)?);
    output.emit(&report)?;
    Ok(match report.count(Severity::Error) {
        0 => ExitCode::Done,
        _ => ExitCode::Problems,
    })
}
