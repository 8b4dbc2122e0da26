//! `etcdha doctor`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use etcdha_host::files;
use etcdha_workflow::doctor::{DoctorRequest, Examination, JobRun, examine, html};
use etcdha_workflow::findings::{Danger, FindingId, grouped};
use serde::Serialize;

use super::args::{EtcdArgs, KubeconfigArgs};
use super::cluster_source::{ThisHost, file_or_this_host};
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::member::json_member;
use super::output::json::v1;
use super::output::{Output, Page, Report, Style};
use super::runtime::block_on;
use super::session::Session;
use super::{cluster_source, etcd};

/// Run every check on all hosts, and list what is wrong by danger
///
/// Covers what `status`, `certs check` and `node check` do, and quotas, known faults of the
/// release, backups, drills and what earlier runs have left. It also works while no member answers.
///
/// Examples:
///   $ etcdha doctor
///   $ etcdha doctor --ignore no-drill
///   $ etcdha doctor --html report.html
///
/// Exit codes: 0 there are at most notices, 1 failed, 5 there is a warning or a critical finding
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DoctorArgs {
    /// Also write the result as one self-contained page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    #[command(flatten)]
    examine: ExamineArgs,
}

#[derive(Args, Debug)]
pub(super) struct ExamineArgs {
    /// The --metrics-file of `snapshot drill`, on any node or on this machine
    #[arg(
        long,
        value_name = "FILE",
        default_value = "/var/lib/prometheus/node-exporter/etcdha-drill.prom"
    )]
    drill_metrics: PathBuf,

    /// Accept the findings with this id, which is shown after each finding
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    ignore: Vec<FindingId>,

    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    kubernetes: KubeconfigArgs,
}

impl ExamineArgs {
    pub(super) fn examine(
        &self,
        session: &Session,
        slow_probes: bool,
    ) -> Result<Examination, CliError> {
        let spec = file_or_this_host(session, ThisHost::AnyMember)?;
        let spec = cluster_source::connect(spec, session);
        let home = std::env::var_os("HOME").map(PathBuf::from);
        let request = DoctorRequest {
            access: etcd::request(&self.etcd, Some(&spec))?,
            kubeconfig: self.kubernetes.kubeconfig.clone(),
            home_kubeconfig: home.map(|home| home.join(".kube/config")),
            drill_metrics: std::path::absolute(&self.drill_metrics)?,
            spec: spec.for_inspection(),
            slow_probes,
            ignored: self.ignore.clone(),
        };
        block_on(async { examine(&request, &session.run) })
    }
}

impl Report for Examination {
    const KIND: &'static str = "DoctorReport";

    fn document(&self) -> impl Serialize {
        let etcd = self.overview.as_ref().map(|it| &it.cluster);
        let findings = self.findings.iter().map(|it| v1::DoctorFinding {
            id: it.id.as_str(),
            danger: it.danger.as_str(),
            area: it.area().as_str(),
            message: &it.message,
            fix: it.advice(),
        });
        let certificates = self.expiries.iter().map(|it| v1::CertificateExpiry {
            node: &it.node,
            path: &it.path,
            not_after: it.not_after,
        });
        v1::DoctorReport {
            cluster: &self.name,
            checked_at: self.at,
            healthy: self.is_healthy(),
            findings: findings.collect(),
            ignored: self.ignored,
            members: etcd
                .iter()
                .flat_map(|it| &it.members)
                .map(json_member)
                .collect(),
            tolerates_failures: etcd.map_or(0, |it| it.tolerates),
            certificates: certificates.collect(),
            snapshots: json_runs(&self.snapshots),
            drills: json_runs(&self.drills),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "Cluster {}: {}",
            Style::Strong.paint(&self.name),
            self.verdict()
        ));
        for group in grouped(&self.findings) {
            let style = match group.danger {
                Danger::Critical => Style::Bad,
                Danger::Warning => Style::Warn,
                Danger::Notice => Style::Strong,
            };
            let cause = group.cause;
            page.blank();
            page.remark(
                &style.paint(&format!("{}:", group.danger.as_str())),
                &format!(
                    "[{}] {} [{}]",
                    cause.area().as_str(),
                    cause.message,
                    cause.id
                ),
            );
            let mut given: Vec<_> = cause.advice().into_iter().collect();
            if let Some(advice) = given.first() {
                page.remark("fix:", advice);
            }
            for effect in group.effects {
                page.remark("also:", &format!("{} [{}]", effect.message, effect.id));
                if let Some(advice) = effect.advice().filter(|advice| !given.contains(advice)) {
                    page.remark("fix:", &advice);
                    given.push(advice);
                }
            }
        }
    }
}

fn json_runs(runs: &BTreeMap<String, JobRun>) -> Vec<v1::BackupRun<'_>> {
    runs.iter()
        .map(|(node, it)| v1::BackupRun {
            node,
            finished_at: it.at,
            succeeded: it.succeeded,
        })
        .collect()
}

pub(super) fn run(args: &DoctorArgs, session: &Session, output: &Output) -> Outcome {
    let found = args.examine.examine(session, true)?;
    output.emit(&found)?;
    if let Some(path) = &args.html {
        files::write_atomic(path, html::render(&found).as_bytes(), 0o644)?;
    }
    Ok(if found.is_healthy() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
