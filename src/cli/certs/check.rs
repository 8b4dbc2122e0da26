//! `etcdha certs check`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_host::HostPath;
use etcdha_inventory::Part;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, counted, is_ssh_destination};
use etcdha_pki::check::{Finding, Location, Rule, Severity, WARN_DAYS};
use etcdha_planner::examine::doctor::findings_about_retired_cas;
use etcdha_planner::findings::{Danger, Finding as ClusterFinding};
use etcdha_workflow::certs::check::{
    CheckError, CheckOptions, CheckReport, CheckedTree, check_cluster, check_directory,
    check_member,
};
use etcdha_workflow::certs::check_running;
use etcdha_workflow::certs::inventory::read_certificate_files;
use etcdha_workflow::collect::collect_retired_cas;
use etcdha_workflow::hosts::files_in_use::with_files_in_use;
use etcdha_workflow::hosts::survey::Survey;
use jiff::Timestamp;
use serde::Serialize;

use crate::cli::cluster_source::{ThisHost, connect_host, load_optional, load_or_read_host};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, errors_and_warnings, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Check certificates and keys, in a directory or of every node
///
/// Finds what keeps etcd from starting or its members from trusting each other, what expires, and
/// what is unsafe. Without a directory, it checks every member: on its host if etcdha can reach it,
/// and otherwise in the member's folder below the PKI directory. If the node of a directory is not
/// known, the file names show what each file is for.
///
/// For a whole cluster it also reads the kubeconfigs and each kubelet's certificate, and compares
/// what etcd and the apiservers present with their files.
///
/// Examples:
///   $ etcdha certs check
///   $ etcdha certs check /etc/kubernetes/pki --node m1
///   $ etcdha certs check root@10.0.0.11:/etc/kubernetes/pki
///   $ etcdha certs check -o json | jq '.findings[].rule'
///
/// Exit codes: 0 nothing is wrong, or warnings that can wait, 1 the directory cannot be read, 3 a
/// mounted root is another host's, 5 an error, or a certificate expires in the time of --within. With
/// --strict every warning exits with 5, with --errors-only none does
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CheckArgs {
    /// Directory to check, here or as HOST:DIR by ssh [default: that of every member]
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Member it belongs to, or the only one to check
    #[arg(long, value_name = "NODE", help_heading = "Target")]
    node: Option<NodeName>,

    /// CA certificates that must have signed all certificates (PEM) [default: the cluster's own, or
    /// the directory's]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    cacert: Option<PathBuf>,

    /// Report certificates that expire within this time, such as 90d
    #[arg(long = "within",
        value_name = "DAYS",
        default_value_t = WARN_DAYS,
        value_parser = super::expiring::parse_coming_days,
        help_heading = "Behaviour"
    )]
    warn_days: i64,

    /// Count warnings as errors
    #[arg(long, help_heading = "Behaviour")]
    strict: bool,

    /// Leave out warnings, including those about expiry
    #[arg(long, conflicts_with = "strict", help_heading = "Behaviour")]
    errors_only: bool,
}

/// The rules' findings, and those of `doctor` about certificates that a rotation has left.
struct CheckDocument(CheckReport, Vec<ClusterFinding>);

impl Report for CheckDocument {
    const KIND: &'static str = "CertificateCheck";

    fn document(&self) -> impl Serialize {
        let report = &self.0;
        v1::CertificateCheck {
            healthy: report.findings.is_empty() && self.1.is_empty(),
            errors: report.count(Severity::Error) + self.1.len(),
            warnings: report.count(Severity::Warning),
            trees: report.trees.iter().map(tree).collect(),
            not_checked: report.not_checked.iter().map(ToString::to_string).collect(),
            not_compared: report.not_compared.clone(),
            findings: report
                .findings
                .iter()
                .map(finding)
                .chain(self.1.iter().map(of_rotation))
                .collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        for found in &self.0.findings {
            page.finding(found, Some(&place(&found.location)), None);
        }
        for found in &self.1 {
            page.remark(&Style::Bad.paint("error:"), &found.to_string());
        }
        if self.1.is_empty() || !self.0.findings.is_empty() {
            page.line(summary(&self.0));
        }
        if !self.0.not_compared.is_empty() {
            let servers = self.0.not_compared.join(", ");
            page.line(format!(
                "No answer, so only the files were checked: {servers}."
            ));
        }
        if !self.0.not_checked.is_empty() {
            let names: Vec<_> = self.0.not_checked.iter().map(NodeName::as_str).collect();
            page.line(format!(
                "Not checked: {}. Their certificates are on their hosts: run this there, or say how to \
                 reach them (ssh: or root: in the cluster file).",
                names.join(", ")
            ));
        }
    }
}

fn tree(tree: &CheckedTree) -> v1::CheckedTree {
    v1::CheckedTree {
        node: tree.node.as_ref().map(ToString::to_string),
        path: tree.dir.display().to_string(),
        files: tree.files,
        certificates: tree.certificates,
        first_to_end_days: tree.first_to_expire.as_ref().map(|(_, days)| *days),
    }
}

fn finding(found: &Finding) -> v1::CertificateFinding {
    v1::CertificateFinding {
        rule: found.rule.id(),
        name: found.rule.name(),
        severity: found.severity.as_str(),
        node: found.location.node.as_ref().map(ToString::to_string),
        path: found.location.path.display().to_string(),
        line: found.location.line,
        message: found.message.clone(),
        fix: found.fix.clone(),
    }
}

fn of_rotation(found: &ClusterFinding) -> v1::CertificateFinding {
    v1::CertificateFinding {
        rule: found.id.as_str(),
        name: found.id.as_str(),
        severity: Severity::Error.as_str(),
        node: found.node.clone(),
        path: String::new(),
        line: None,
        message: found.message.clone(),
        fix: found.advice().unwrap_or_default(),
    }
}

fn place(location: &Location) -> String {
    let path = location.path.display();
    match location.line {
        Some(line) => format!("{path}:{line}"),
        None => path.to_string(),
    }
}

/// Returns `2 errors, 1 warning in 12 files` or, if nothing is wrong, what expires first.
fn summary(report: &CheckReport) -> String {
    let files: usize = report.trees.iter().map(|tree| tree.files).sum();
    let files = counted(files, "file");
    let nodes = report
        .trees
        .iter()
        .filter(|tree| tree.node.is_some())
        .count();
    let nodes = match nodes {
        0 | 1 => String::new(),
        count => format!(" of {count} nodes"),
    };
    if !report.findings.is_empty() {
        let counts = errors_and_warnings(&report.findings);
        return format!("{counts} in {files}{nodes}");
    }
    let certificates: usize = report.trees.iter().map(|tree| tree.certificates).sum();
    let certificates = counted(certificates, "certificate");
    let ends = report
        .trees
        .iter()
        .filter_map(|tree| tree.first_to_expire.as_ref());
    let first = ends.min_by_key(|(_, days)| *days);
    let first = first.map(|(path, days)| {
        let path = path.display().to_string();
        format!("\nFirst to expire: {}, in {days}d", sanitize(&path))
    });
    let good = Style::Good.paint("Nothing is wrong");
    format!(
        "{good}: {certificates} in {files}{nodes}.{}",
        first.unwrap_or_default()
    )
}

pub(super) fn run(args: &CheckArgs, session: &Session, output: &Output) -> Outcome {
    let options = CheckOptions {
        trust: args.cacert.clone(),
        warn_days: args.warn_days,
        now: Timestamp::now(),
    };
    let CheckDocument(mut report, of_rotation) = check(args, session, &options)?;
    if args.errors_only {
        report
            .findings
            .retain(|found| found.severity == Severity::Error);
    }
    let is_urgent = report
        .findings
        .iter()
        .any(|found| is_urgent(found, args.strict))
        || !of_rotation.is_empty();
    output.emit(&CheckDocument(report, of_rotation))?;
    Ok(if is_urgent {
        ExitCode::Problems
    } else {
        ExitCode::Done
    })
}

/// True for findings worth an alert: an error, or a warning that becomes one on a known date. Other
/// warnings may last for months, such as two CAs during a rotation.
fn is_urgent(found: &Finding, strict: bool) -> bool {
    let has_deadline = matches!(found.rule, Rule::ExpiresSoon | Rule::StaleCrl);
    strict || has_deadline || found.severity == Severity::Error
}

/// Resolves `HOST:DIR` to a path on that host. A local directory of that name wins.
fn resolve_dir(dir: &Path, session: &Session) -> Result<HostPath, CliError> {
    let location = dir.to_str().and_then(|text| text.split_once(":/"));
    match location.filter(|(host, _)| is_ssh_destination(host) && !dir.exists()) {
        Some((host, on_host)) => Ok(connect_host(host, session)?.path(on_host)),
        None => Ok(dir.into()),
    }
}

fn check(
    args: &CheckArgs,
    session: &Session,
    options: &CheckOptions,
) -> Result<CheckDocument, CliError> {
    let Some(dir) = &args.dir else {
        let cluster = load_or_read_host(session, ThisHost::AnyMember).map_err(|error| {
            error.fix(format!("or name a directory: {}", Query::CheckDirectory))
        })?;
        let _observation = Survey::of(&[Part::Certificates, Part::Rotation]).begin(&cluster);
        let cluster = with_files_in_use(cluster.for_inspection());
        let only = args.node.as_ref().map(|node| member(&cluster, node));
        let only = only.transpose()?;
        let mut report = check_cluster(&cluster, only, options).map_err(check_error)?;
        let (inventory, only) = (read_certificate_files(&cluster)?, args.node.as_ref());
        block_on(check_running::extend(
            &mut report,
            &cluster,
            &inventory,
            only,
            options,
        ))?;
        let retired = block_on(collect_retired_cas(&cluster, &inventory))?;
        let mut of_rotation = findings_about_retired_cas(&retired);
        of_rotation.retain(|it| {
            it.danger != Danger::Notice
                && only.is_none_or(|node| it.node.as_deref() == Some(node.as_str()))
        });
        return Ok(CheckDocument(report, of_rotation));
    };
    Ok(CheckDocument(
        check_one_directory(dir, args, session, options)?,
        Vec::new(),
    ))
}

fn check_one_directory(
    dir: &Path,
    args: &CheckArgs,
    session: &Session,
    options: &CheckOptions,
) -> Result<CheckReport, CliError> {
    let cluster = args
        .node
        .as_ref()
        .map(|_| load_optional(session))
        .transpose()?;
    let Some((cluster, node)) = cluster.flatten().zip(args.node.as_ref()) else {
        let dir = resolve_dir(dir, session)?;
        return check_directory(&dir, args.node.as_ref(), options).map_err(check_error);
    };
    let member = member(&cluster, node)?;
    check_member(&cluster, member, &resolve_dir(dir, session)?, options).map_err(check_error)
}

fn member<'a>(cluster: &'a ClusterSpec, node: &NodeName) -> Result<&'a MemberSpec, CliError> {
    let mut members = cluster.all_but_workers();
    members.find(|member| member.name == *node).ok_or_else(|| {
        let what = match cluster.member(node) {
            Some(_) => format!("{node} is a worker: etcd has no certificates there"),
            None => format!("the cluster has no member {node}"),
        };
        CliError::usage(what).expected(format!("one of {}", names(cluster)))
    })
}

fn names(cluster: &ClusterSpec) -> String {
    let names = cluster.all_but_workers().map(|member| member.name.as_str());
    names.collect::<Vec<_>>().join(", ")
}

fn check_error(error: CheckError) -> CliError {
    match &error {
        CheckError::NotADirectory { path } => CliError::usage(error.to_string()).fix(format!(
            "one file is shown by: {}",
            Query::ShowCertificate(path.into())
        )),
        _ => CliError::from(error),
    }
}
