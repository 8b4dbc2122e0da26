//! `etcdha doctor`.

mod call;
mod drift;
mod fix;

pub(super) use call::RepairCall;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, FromArgMatches};
use etcdha_host::files;
use etcdha_inventory::drift::Drift;
use etcdha_inventory::{Fact, Inventory, JobRun};
use etcdha_model::request::{Query, SetupRequest, WorkflowRequest};
use etcdha_model::{Sha256, hex, shell_word};
use etcdha_planner::examine::doctor::{Examination, html};
use etcdha_planner::findings::{Danger, Finding, FindingId, Nature, grouped};
use etcdha_workflow::Cluster;
use etcdha_workflow::Logins;
use etcdha_workflow::collect::{Collection, Purpose, Sources, collect_while};
use etcdha_workflow::hosts::etcd_access::cluster_access;
use etcdha_workflow::hosts::survey::{Reader, Survey};
use serde::Serialize;

use self::fix::FixArgs;
use super::args::{EtcdArgs, KubeconfigArgs};
use super::cluster_source::{self, ThisHost};
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::member::json_member;
use super::output::json::v1;
use super::output::{Output, Page, Report, Style};
use super::runtime::block_on;
use super::session::Session;
use super::{discover, etcd};

/// Find out what is wrong, and repair it with --fix
///
/// Tries what the cluster's users depend on, reads the files that each program needs, and asks
/// systemd. It also covers what `certs check`, `node check` and `lint` do, and quotas, known faults of
/// the release, backups, drills and what earlier runs have left. The lowest broken part comes first.
/// It also works while no member answers. If all do, it says what `apply` would change.
///
/// With --fix it runs the advised command for the first cause, looks again, and goes on. It never
/// discards writes, removes a host that is merely unreachable, or changes a release. It repairs
/// towards the cluster file that was last applied, and carries out no edit of yours.
///
/// Examples:
///   $ etcdha doctor
///   $ etcdha doctor root@10.0.0.11
///   $ etcdha doctor --fix
///   $ etcdha doctor --ignore no-drill
///   $ etcdha doctor --html report.html
///   $ etcdha doctor --save inventory.json
///
/// Exit codes: 0 there are at most notices, 1 failed, 2 wrong usage, 3 a repair was declined, 5
/// there is a warning or a critical finding
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct DoctorArgs {
    /// Hosts from which to read the cluster by ssh, as `discover` does, instead of a cluster file
    #[arg(value_name = "HOST", conflicts_with = "from", value_parser = discover::destination)]
    hosts: Vec<String>,

    /// Also write the result as one self-contained page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Also write all facts that were collected, without secrets, such as for a bug report
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,

    /// Examine the facts in a file that --save has written, and connect to nothing
    #[arg(long, value_name = "FILE", conflicts_with = "save")]
    from: Option<PathBuf>,

    #[command(flatten)]
    fix: FixArgs,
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

    /// Accept the findings with this id, which `doctor` shows after each finding
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    ignore: Vec<FindingId>,

    #[command(flatten)]
    pub(super) etcd: EtcdArgs,

    #[command(flatten)]
    kubernetes: KubeconfigArgs,
}

impl ExamineArgs {
    pub(super) fn collect(
        &self,
        session: &Session,
        slow_probes: bool,
    ) -> Result<Inventory, CliError> {
        let spec = connected(session)?;
        Ok(self.collect_of(&spec, session, slow_probes)?.inventory)
    }

    pub(super) fn collect_of(
        &self,
        spec: &Cluster,
        session: &Session,
        slow_probes: bool,
    ) -> Result<Collection, CliError> {
        self.collect_while(spec, session, slow_probes, &mut |_| {})
    }

    fn collect_while(
        &self,
        spec: &Cluster,
        session: &Session,
        slow_probes: bool,
        meanwhile: &mut dyn FnMut(&Inventory),
    ) -> Result<Collection, CliError> {
        let spec = spec.for_inspection();
        let drill_metrics = std::path::absolute(&self.drill_metrics)?;
        let survey = Survey {
            parts: Examination::needs(),
            drill_metrics: Some(drill_metrics.clone()),
            readers: Vec::from_iter(slow_probes.then_some(Reader::Apply)),
        };
        let _observation = survey.begin_on_all_hosts(&spec);
        let request = etcd::request(&self.etcd, Some(&spec))?;
        let timeout = request.timeout;
        // Missing certificates are a finding, and keep nothing else from being checked.
        let access = cluster_access(request, Some(&spec)).map_err(|error| error.to_string());
        let home = std::env::var_os("HOME").map(PathBuf::from);
        let home_kubeconfig = home.map(|home| home.join(".kube/config"));
        let sources = Sources {
            access: access.as_ref().map_err(String::as_str),
            run: Some(&session.run),
            kubeconfig: self.kubernetes.kubeconfig.as_deref(),
            home_kubeconfig: home_kubeconfig.as_deref(),
            drill_metrics: Some(&drill_metrics),
            slow_probes,
            ..Sources::without_etcd(Purpose::Report, Some(&spec), timeout)
        };
        block_on(async { collect_while(sources, &survey.parts, meanwhile) })
    }

    pub(super) fn examine(&self, inventory: &Inventory) -> Result<Examination, CliError> {
        let spec = inventory.declared.as_ref();
        let spec = spec.ok_or_else(|| {
            CliError::usage("the inventory has no cluster file").fix(save_again_advice())
        })?;
        Ok(Examination::of(inventory, spec, &self.ignore))
    }
}

fn connected(session: &Session) -> Result<Cluster, CliError> {
    let spec = cluster_source::file_or_this_host(session, ThisHost::AnyMember)?;
    Ok(cluster_source::connect_with(spec, session, Logins::All))
}

fn save_again_advice() -> String {
    format!("write one with: {}", Query::SaveInventory)
}

fn load(path: &Path) -> Result<Inventory, CliError> {
    let shown = path.display();
    if !etcdha_host::stat::exists(path)? {
        return Err(CliError::usage(format!("{shown} does not exist")).fix(save_again_advice()));
    }
    let bytes = files::read_part(path, 0, Inventory::MAX_SAVED_BYTES + 1)?;
    let mut inventory = Inventory::from_json(&bytes).map_err(|error| {
        CliError::usage(format!("{shown} is not a saved inventory: {error}"))
            .fix(save_again_advice())
    })?;
    if inventory.drift.is_not_collected() {
        let why = "the inventory was saved by a release that did not record the plan of apply";
        inventory.drift = Fact::Known(Drift::unknown(why));
    }
    Ok(inventory)
}

fn save(inventory: &Inventory, path: &Path) -> Result<(), CliError> {
    let text = inventory.to_json();
    let text = text.map_err(|error| CliError::failed("save the inventory").cause(&error))?;
    // It has no secrets, but it describes the cluster in detail.
    Ok(files::write_atomic(path, text.as_bytes(), 0o600)?)
}

impl Report for Examination {
    const KIND: &'static str = "DoctorReport";

    fn document(&self) -> impl Serialize {
        let etcd = self.overview.as_ref().map(|it| &it.cluster);
        let findings = self.in_order().into_iter().map(|it| v1::DoctorFinding {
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
            backup_survives_total_loss: self.backup_survives,
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "Cluster {}: {}",
            Style::Strong.paint(&self.name),
            self.verdict()
        ));
        if self.backup_survives == Some(true) {
            page.line("The last scheduled backup would survive the loss of all hosts.");
        }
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
    if args.hosts.is_empty() {
        return examine(args, session, output);
    }
    // The repairs are ordinary commands, which read a cluster file, and `resume` may need it later.
    let file = session.run.state().join(discovered_file(&args.hosts));
    discover::write_quietly(
        &args.hosts,
        args.examine.etcd.user.as_ref(),
        &file,
        session,
        output,
    )?;
    let code = examine(args, &session.with_cluster_file(file), output)?;
    if code != ExitCode::Done && !output.format.is_machine() {
        output.note(format!(
            "\nAll commands but doctor need a cluster file, so write one first: {}",
            SetupRequest::DiscoverFrom(args.hosts.clone())
        ));
    }
    Ok(code)
}

/// Returns the name of the cluster file that is read from these hosts. Other hosts may belong to another
/// cluster, so they get another file.
fn discovered_file(hosts: &[String]) -> String {
    let digest = Sha256::digest(hosts.join("\n"));
    format!("discovered-{}.yaml", hex(&digest[..8]))
}

fn examine(args: &DoctorArgs, session: &Session, output: &Output) -> Outcome {
    // A file that was just read from the hosts has nothing to be compared with.
    let has_own_file = args.hosts.is_empty();
    let inventory = match &args.from {
        Some(path) => load(path)?,
        None if has_own_file && !args.fix.is_asked_for() => {
            drift::collect_with_plan(&args.examine, session)?
        }
        None => args.examine.collect(session, true)?,
    };
    let (mut inventory, followed) = if args.fix.is_asked_for() {
        fix::run(args, inventory, session, output)?
    } else {
        (inventory, Vec::new())
    };
    // No repair depends on this, so it is planned only once, for the report.
    if has_own_file && args.fix.is_asked_for() {
        drift::add(&mut inventory, &args.examine.etcd, session)?;
    }
    let mut found = args.examine.examine(&inventory)?;
    found.withdraw_advice(&followed);
    if !args.hosts.is_empty() {
        found
            .findings
            .retain(|it| it.id != FindingId::FileNotApplied);
    }
    output.emit(&found)?;
    if !args.fix.is_asked_for()
        && args.from.is_none()
        && !output.format.is_machine()
        && !found.repairs(&inventory, false).is_empty()
    {
        let hosts = String::from_iter(args.hosts.iter().map(|it| format!(" {}", shell_word(it))));
        output.note(format!(
            "\nTo repair what needs no person: {}{hosts}",
            WorkflowRequest::RepairAll
        ));
    }
    if let Some(path) = &args.save {
        save(&inventory, path)?;
    }
    if let Some(path) = &args.html {
        files::write_atomic(path, html::render(&found).as_bytes(), 0o644)?;
    }
    Ok(if found.is_healthy() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

/// Adds to the error of a step what `doctor` finds first on that step's host.
pub(super) fn with_diagnosis(error: CliError, session: &Session) -> CliError {
    let Some(host) = error.failed_host().map(str::to_owned) else {
        return error;
    };
    let Some(found) = examine_with_defaults(session) else {
        return error;
    };
    let groups = grouped(&found.findings);
    let is_about_host = |finding: &Finding| finding.node.as_ref() == Some(&host);
    let cause = groups.iter().find(|group| {
        group.danger != Danger::Notice
            && group.cause.id.nature() < Nature::Symptom
            && (is_about_host(group.cause) || group.effects.iter().any(|it| is_about_host(it)))
    });
    match cause.map(|group| group.cause) {
        Some(cause) => {
            let error = error.detail(format!("doctor finds: {}", cause.message));
            // The command that has just failed is no advice.
            let failed = format!("etcdha {}", session.run.request().command);
            let advice = cause.advice().filter(|it| !it.starts_with(&failed));
            advice.into_iter().fold(error, CliError::first_fix)
        }
        None => error.detail(format!("doctor finds no cause on {host}")),
    }
}

fn examine_with_defaults(session: &Session) -> Option<Examination> {
    let command = ExamineArgs::augment_args(clap::Command::new("doctor"));
    let args =
        ExamineArgs::from_arg_matches(&command.try_get_matches_from(["doctor"]).ok()?).ok()?;
    let inventory = args.collect(&session.again(), false).ok()?;
    args.examine(&inventory).ok()
}
