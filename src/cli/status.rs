//! `etcdha status`.

use clap::Args;
use etcdha_inventory::{Access, Fact, Inventory, Part};
use etcdha_model::etcd::ClusterError;
use etcdha_model::{ClusterSpec, counted};
use etcdha_pki::check::WARN_DAYS;
use etcdha_planner::examine::control_plane::ControlPlaneStatus;
use etcdha_planner::examine::declared_members::OtherMembers;
use etcdha_planner::examine::diagnose::diagnose_outage;
use etcdha_planner::examine::doctor::expired_kubeconfig;
use etcdha_planner::examine::overview::Overview;
use etcdha_planner::examine::schedules;
use etcdha_planner::examine::status::{ClusterStatus, LiveMember, MemberRow};
use etcdha_planner::findings::{Finding, FindingId, lines};
use etcdha_workflow::Cluster;
use etcdha_workflow::collect::{Collection, Purpose, Sources, collect};
use etcdha_workflow::run::Run;
use serde::Serialize;

use super::apiserver::{apiserver_tables, json_apiserver, json_lease};
use super::args::{EtcdArgs, KubeconfigArgs};
use super::change::{ways_out, with_ways_out};
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::member::{address, json_member};
use super::output::json::v1;
use super::output::{Output, Page, Report, Style, Table, bytes, count, elapsed, wrapped};
use super::runtime::block_on;
use super::session::Session;
use super::{cluster_source, etcd};

/// Show the members and what is wrong
///
/// With Kubernetes, it also says whether any one master may die. Depending on a single master counts
/// as wrong only if there are several apiservers, and the cluster file has an endpoint that is not a
/// master's address.
///
/// Example:
///   $ etcdha status -o json | jq .healthy
///
/// Exit codes: 0 nothing is wrong, 1 no member answers, 5 something is wrong
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    kubernetes: KubeconfigArgs,
}

impl Report for Overview {
    const KIND: &'static str = "ClusterStatus";

    fn document(&self) -> impl Serialize {
        let status = &self.cluster;
        v1::ClusterStatus {
            name: status.name.clone(),
            cluster_id: status.cluster_id.to_string(),
            versions: status.versions.clone(),
            downgrade_target: status.downgrade.clone(),
            revision: status.revision.map(|revision| revision.0),
            healthy: status.problems.is_empty(),
            tolerates_failures: status.tolerates,
            members: status.members.iter().map(json_member).collect(),
            control_plane: self.control_plane.as_ref().map(json_control_plane),
            apiservers: self.apiservers.iter().map(json_apiserver).collect(),
            leases: self.leases.iter().map(json_lease).collect(),
            problems: lines(&status.problems),
            notes: lines(&status.notes),
            unlisted: status.unlisted.clone(),
            undeclared: status.undeclared.clone(),
            other_clusters: status.others.iter().map(json_other).collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.parts(&headline(&self.cluster));
        page.blank();
        let mut table = Table::new([
            "MEMBER", "ADDRESS", "ROLE", "DB SIZE", "IN USE", "LAG", "READ", "CERTS", "ALARMS",
        ])
        .wide(["VERSION", "ID", "RAFT INDEX", "TERM"]);
        for row in &self.cluster.members {
            table.row(cells(row));
        }
        page.table(&table);
        if !self.apiservers.is_empty() {
            page.blank();
            apiserver_tables(page, &self.apiservers, &self.leases);
        }
        if let Some(control_plane) = &self.control_plane {
            page.blank();
            print_control_plane(page, control_plane);
        }
        if !self.cluster.problems.is_empty() {
            page.blank();
        }
        for problem in &self.cluster.problems {
            page.remark(&Style::Warn.paint("warning:"), &problem.to_string());
        }
        if !self.cluster.notes.is_empty() {
            page.blank();
        }
        for note in &self.cluster.notes {
            page.line(wrapped(&format!("note: {note}")));
        }
        if let Some(advice) = self.cluster.advice() {
            page.hint(advice.to_string());
        }
    }
}

pub(super) fn print_control_plane(page: &mut Page, status: &ControlPlaneStatus) {
    let answer = match status.tolerates_master_failure() {
        Some(true) => Style::Good.paint("yes"),
        Some(false) => Style::Warn.paint("no"),
        None => "not proven".to_owned(),
    };
    page.line(format!("May any one master die?  {answer}"));
    for weakness in &status.weaknesses {
        page.remark("-", &weakness.message);
        page.remark("fix:", &weakness.advice().unwrap_or_default());
    }
    for unchecked in &status.unchecked {
        page.remark("- not checked:", unchecked);
    }
}

pub(super) fn json_control_plane(status: &ControlPlaneStatus) -> v1::ControlPlane {
    let weaknesses = status.weaknesses.iter().map(|weakness| v1::Weakness {
        id: weakness.id.as_str(),
        message: weakness.message.clone(),
        fix: weakness.advice().unwrap_or_default(),
    });
    v1::ControlPlane {
        tolerates_master_failure: status.tolerates_master_failure(),
        weaknesses: weaknesses.collect(),
        unchecked: status.unchecked.clone(),
        notes: lines(&status.notes),
    }
}

fn json_other(other: &OtherMembers) -> v1::OtherCluster {
    v1::OtherCluster {
        cluster_id: other.cluster_id.to_string(),
        members: other.members.clone(),
        endpoints: other.endpoints.iter().map(ToString::to_string).collect(),
    }
}

fn headline(status: &ClusterStatus) -> [String; 6] {
    let name = status.name.as_deref().unwrap_or("(no name)");
    let health = if status.problems.is_empty() {
        Style::Good.paint("healthy")
    } else {
        Style::Warn.paint("something is wrong")
    };
    let revision = status
        .revision
        .map_or(0, |revision| u64::try_from(revision.0).unwrap_or(0));
    [
        format!("Cluster {}", Style::Strong.paint(name)),
        status.versions.join("+"),
        format!("revision {}", count(revision)),
        health,
        format!("tolerates {}", counted(status.tolerates, "failure")),
        format!("id {}", status.cluster_id),
    ]
}

fn cells(row: &MemberRow) -> [String; 13] {
    let live = |show: fn(&LiveMember) -> String| row.live.as_ref().map(show).unwrap_or_default();
    let role = match &row.unhealthy_reason {
        Some(_) if row.rejection.is_some() => Style::Warn.paint("unknown"),
        Some(_) if !row.has_only_alarms => Style::Bad.paint("down"),
        _ => row.role.as_str().to_owned(),
    };
    let days = row.certificate_days.map(|days| {
        if days < WARN_DAYS {
            Style::Warn.paint(&format!("{days}d"))
        } else {
            format!("{days}d")
        }
    });
    [
        row.label(),
        address(row),
        role,
        live(|live| bytes(live.db_size)),
        live(|live| format!("{} %", live.percent_in_use())),
        live(|live| count(live.lag)),
        row.live
            .as_ref()
            .and_then(|live| live.read)
            .map(elapsed)
            .unwrap_or_default(),
        days.unwrap_or_default(),
        row.alarms.join(","),
        live(|live| live.version.clone()),
        row.id.to_string(),
        live(|live| count(live.raft_index)),
        live(|live| live.raft_term.to_string()),
    ]
}

pub(super) fn run(args: &StatusArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_optional(session)?;
    // An unfinished restore is a likely reason why no member answers.
    report(args, spec.as_ref(), session, output).map_err(|error| match session.run.unfinished() {
        Some(running) if running.is_running => error.detail(running.to_string()),
        Some(unfinished) => with_ways_out(
            error.without_fixes().detail(unfinished.to_string()),
            &session.run,
        ),
        None => error,
    })
}

/// The note about an unfinished run, if there is one.
fn unfinished_note(run: &Run) -> Option<Finding> {
    let unfinished = run.unfinished()?;
    if unfinished.is_running {
        return Some(Finding::new(FindingId::RunInProgress, unfinished));
    }
    let ways_out = ways_out(run).join(", ");
    let message = format!("{unfinished}. Other changes are refused; {ways_out}");
    Some(Finding::new(FindingId::RunUnfinished, message))
}

fn report(
    args: &StatusArgs,
    spec: Option<&Cluster>,
    session: &Session,
    output: &Output,
) -> Outcome {
    let inspected = spec.map(Cluster::for_inspection);
    let spec = inspected.as_ref();
    let access = etcd::access_or_this_host(&args.etcd, spec)?;
    let mut parts = Overview::needs();
    parts.push(Part::Schedules);
    // --endpoints may name other members than the file's.
    if args.etcd.endpoints.is_empty() {
        parts.push(Part::Diagnoses);
    }
    let sources = Sources {
        run: Some(&session.run),
        kubeconfig: args.kubernetes.kubeconfig.as_deref(),
        ..Sources::new(Purpose::Report, spec, &access)
    };
    let Collection {
        inventory,
        etcd_error,
    } = block_on(async { collect(sources, &parts) })?;
    if let Some(error) = etcd_error {
        return Err(no_answer(&error, &inventory));
    }
    let mut report = Overview::of(&inventory).ok_or_else(etcd::not_asked)?;
    report.cluster.notes.extend(expired_kubeconfig(&inventory));
    report.cluster.problems.extend(report.kubernetes_problems());
    report.cluster.notes.extend(report.kubernetes_notes());
    report
        .cluster
        .notes
        .splice(0..0, unfinished_note(&session.run));
    let schedules = schedules::Findings::of(&inventory);
    report.cluster.problems.extend(schedules.problems);
    report.cluster.notes.extend(schedules.notes);
    let is_healthy = report.cluster.problems.is_empty();
    output.emit(&report)?;
    Ok(if is_healthy {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

/// Adds what the hosts show to the error that no member answers.
fn no_answer(error: &ClusterError, inventory: &Inventory) -> CliError {
    let shown = etcd::unanswered(error);
    if !matches!(error, ClusterError::NoEndpointAnswers { .. }) {
        return shown;
    }
    let found = diagnose_outage(inventory);
    let shown = found
        .iter()
        .map(ToString::to_string)
        .fold(shown, CliError::detail);
    let mut fixes = Vec::from_iter(found.into_iter().filter_map(|it| it.fix));
    fixes.dedup();
    if fixes.is_empty() {
        return shown;
    }
    let shown = fixes
        .iter()
        .map(ToString::to_string)
        .fold(shown.without_fixes(), CliError::fix);
    let members = inventory
        .declared
        .iter()
        .flat_map(ClusterSpec::etcd_members);
    let hosts = members.filter_map(|member| inventory.host(&member.name));
    let away = hosts.filter(|host| matches!(host.access, Fact::Known(Access::LoginFailed { .. })));
    away.map(|it| {
        format!(
            "start the host of {}, or correct its ssh: in the cluster file",
            it.name
        )
    })
    .fold(shown, CliError::fix)
}
