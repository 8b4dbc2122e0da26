//! `frontend status` and `frontend check` from a machine outside the cluster.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_model::request::FrontEndRequest;
use etcdha_workflow::Cluster;
use etcdha_workflow::frontend::remote::{NodeOutput, is_outside, run_on_nodes};
use serde::Serialize;
use serde_json::Value;

use super::target::TargetArgs;
use crate::cli::cluster_source::{
    ensure_known_nodes, load_optional, load_optional_offline, no_file,
};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Format, Output, Page, Report, Style, sanitize};
use crate::cli::session::Session;

/// The nodes that a command works on.
#[derive(Args, Clone, Debug)]
pub(super) struct NodeSelection {
    /// Nodes of the cluster file [default: all]
    #[arg(value_name = "NODE", value_delimiter = ',')]
    pub(super) names: Vec<NodeName>,
}

/// The nodes to ask.
#[derive(Args, Debug)]
#[command(mut_arg("names", |names| {
    not_for_this_host(names).help("Nodes of the cluster file to ask by ssh [default: this host if it is a node, else all]")
}))]
pub(super) struct NodesArgs {
    #[command(flatten)]
    selection: NodeSelection,
}

fn not_for_this_host(nodes: clap::Arg) -> clap::Arg {
    nodes.conflicts_with_all(["vip", "plane", "scheduler"])
}

impl NodesArgs {
    /// Returns the cluster whose nodes are meant; `None` if this machine's front end is.
    pub(super) fn cluster(
        &self,
        target: &TargetArgs,
        session: &Session,
    ) -> Result<Option<Cluster>, CliError> {
        // A file that is invalid, or is a node's own, is left to the local command.
        let is_remote =
            || matches!(load_optional_offline(session), Ok(Some(it)) if is_outside(&it));
        let names = self.selection.names.clone();
        if names.is_empty() && (target.has_flags() || !is_remote()) {
            return Ok(None);
        }
        let cluster = load_optional(session)?.ok_or_else(no_file)?;
        ensure_known_nodes(&names, &cluster)?;
        Ok(Some(cluster))
    }
}

struct NodesReport(Vec<NodeOutput>);

impl NodesReport {
    fn is_healthy(&self) -> bool {
        self.0.iter().all(|node| node.is_success)
    }
}

impl Report for NodesReport {
    const KIND: &'static str = "FrontendNodes";

    fn document(&self) -> impl Serialize {
        let nodes = self.0.iter().map(|node| {
            let report = node.text.clone().and_then(|text| parse_report(&text));
            v1::FrontendNode {
                name: node.name.to_string(),
                healthy: node.is_success,
                error: report.as_ref().err().cloned(),
                report: report.ok(),
            }
        });
        v1::FrontendNodes {
            healthy: self.is_healthy(),
            nodes: nodes.collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        for node in &self.0 {
            page.blank();
            page.line(format!("Node {}", Style::Strong.paint(node.name.as_str())));
            match &node.text {
                Ok(text) => text.lines().for_each(|line| page.line(sanitize(line))),
                Err(why) => page.remark(&Style::Bad.paint("error:"), why),
            }
        }
    }
}

/// Returns the JSON document in a command's output, which may also hold warnings. Without one, the
/// output is the error.
fn parse_report(text: &str) -> Result<Value, String> {
    let lines = text.lines().skip_while(|line| !line.starts_with('{'));
    let rest: String = lines.collect();
    let document = serde_json::Deserializer::from_str(&rest).into_iter().next();
    let document = document.and_then(Result::ok);
    document.ok_or_else(|| text.trim().to_owned())
}

/// Runs `etcdha frontend COMMAND` on the nodes, and prints what each of them has printed.
pub(super) fn run(
    cluster: &Cluster,
    args: &NodesArgs,
    command: &[&str],
    session: &Session,
    output: &Output,
) -> Outcome {
    let format = match session.output {
        Format::Table => "--output=table",
        Format::Wide => "--output=wide",
        Format::Json | Format::Yaml => "--output=json",
    };
    let command = [command, &[format]].concat();
    let report = NodesReport(run_on_nodes(cluster, &args.selection.names, &command));
    if report.0.is_empty() {
        return Err(
            CliError::usage("no node of the cluster file has a front end")
                .fix(format!("to install it: {}", FrontEndRequest::INSTALL)),
        );
    }
    output.emit(&report)?;
    Ok(if report.is_healthy() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_found_between_warnings() {
        let report = parse_report("warning: a\n{\n  \"plane\": \"nft\"\n}\nwarning: b\n");
        assert_eq!(report, Ok(serde_json::json!({"plane": "nft"})));
        assert_eq!(parse_report("error: a\n"), Err("error: a".to_owned()));
        assert_eq!(parse_report("{\"a\":\n"), Err("{\"a\":".to_owned()));
    }
}
