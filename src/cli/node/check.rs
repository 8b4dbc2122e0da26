//! `etcdha node check`.

use clap::Args;
use serde::Serialize;

use crate::cli::args::GlobalArgs;
use crate::cli::cluster_source::{demand_known, load_if_there, no_file};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, Tone, clean};
use crate::model::{LintSeverity, NodeName, counted};
use crate::node::check::Finding;
use crate::ops::node_check::{CheckedNode, NodeCheckReport, check};

/// Check whether hosts are ready for etcd and Kubernetes
///
/// Checks swap, kernel modules, sysctls, ports, fsync latency, clocks, name resolution, the kubelet,
/// the container runtime, firewalls between the nodes, and data left by an earlier member. It checks
/// this machine and all hosts with ssh: in parallel. Nothing is changed; the disk is measured with
/// a temporary file.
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
    fn count(&self, severity: LintSeverity) -> usize {
        let findings = self.0.findings.iter();
        findings.filter(|found| found.severity == severity).count()
    }
}

impl Report for CheckDocument {
    const KIND: &'static str = "NodeCheck";

    fn document(&self) -> impl Serialize {
        let report = &self.0;
        v1::NodeCheck {
            healthy: report.findings.is_empty(),
            errors: self.count(LintSeverity::Error),
            warnings: self.count(LintSeverity::Warning),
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
            draw(page, found);
        }
        page.line(match self.0.findings.is_empty() {
            true => format!("{}.", Tone::Good.paint("Nothing is wrong")),
            false => format!(
                "{}, {}",
                counted(self.count(LintSeverity::Error), "error"),
                counted(self.count(LintSeverity::Warning), "warning")
            ),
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
        node: found.node.to_string(),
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
            let found = found.filter(|it| it.node == node.name && it.severity == severity);
            found.count().to_string()
        };
        table.row([
            node.name.to_string(),
            node.disk.map(|disk| millis(disk.p50)).unwrap_or_default(),
            node.disk.map(|disk| millis(disk.p99)).unwrap_or_default(),
            format!("{:+} ms", node.clock_ahead),
            count(LintSeverity::Error),
            count(LintSeverity::Warning),
        ]);
    }
    table
}

fn draw(page: &mut Page, found: &Finding) {
    let tone = match found.severity {
        LintSeverity::Error => Tone::Bad,
        _ => Tone::Warn,
    };
    page.line(format!(
        "{}  {}  {} {}",
        Tone::Strong.paint(found.node.as_str()),
        tone.paint(found.severity.as_str()),
        found.rule.id(),
        found.rule.name()
    ));
    page.line(format!("    {}", clean(&found.message)));
    page.line(format!(
        "    {} {}",
        Tone::Good.paint("fix:"),
        clean(&found.fix)
    ));
}

pub(super) fn run(args: &CheckArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = load_if_there(global)?.ok_or_else(no_file)?;
    demand_known(&args.nodes, &spec)?;
    let report = CheckDocument(check(&spec, &args.nodes).map_err(CliError::from)?);
    output.emit(&report)?;
    Ok(match report.count(LintSeverity::Error) {
        0 => ExitCode::Done,
        _ => ExitCode::Problems,
    })
}
