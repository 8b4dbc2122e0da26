//! `etcdha status`.

use clap::Args;
use etcdha_inventory::{Access, Fact, Inventory};
use etcdha_model::etcd::ClusterError;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, counted};
use etcdha_pki::check::WARN_DAYS;
use etcdha_planner::examine::control_plane::ControlPlaneStatus;
use etcdha_planner::examine::declared_members::OtherMembers;
use etcdha_planner::examine::doctor::Examination;
use etcdha_planner::examine::overview::Overview;
use etcdha_planner::examine::status::{ClusterStatus, LiveMember, MemberRow};
use etcdha_planner::findings::{Danger, Finding, FindingId, lines};
use etcdha_workflow::Cluster;
use etcdha_workflow::Logins;
use etcdha_workflow::collect::{Purpose, Sources, collect};
use etcdha_workflow::run::Run;
use serde::Serialize;

use super::apiserver::{apiserver_tables, json_apiserver, json_lease};
use super::args::EtcdArgs;
use super::change::{ways_out, with_ways_out};
use super::cluster_source::{ThisHost, file_or_this_host};
use super::doctor::ExamineArgs;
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
/// This is the short view of what `doctor` finds: it makes the same checks, and leaves out most
/// notices. With Kubernetes, it also says whether any one master may die. Depending on a single master
/// counts as wrong only if there are several apiservers, and the cluster file has an endpoint that is
/// not a master's address. With endpoints and no cluster file, only etcd's members are asked.
///
/// Example:
///   $ etcdha status -o json | jq .healthy
///
/// Exit codes: 0 nothing is wrong, 1 no member answers, 5 something is wrong
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    examine: ExamineArgs,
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
        let weaknesses = Vec::from_iter(self.control_plane.iter().flat_map(|it| &it.weaknesses));
        let is_shown =
            |problem: &Finding| weaknesses.iter().any(|it| it.message == problem.message);
        for problem in self.cluster.problems.iter().filter(|it| !is_shown(it)) {
            let label = match problem.danger {
                Danger::Critical => Style::Bad.paint("critical:"),
                Danger::Warning | Danger::Notice => Style::Warn.paint("warning:"),
            };
            page.remark(&label, &problem.to_string());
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
    let spec = match cluster_source::load_optional_offline(session)? {
        None if !etcd::names_endpoints(&args.examine.etcd)
            && args.examine.etcd.cacert.is_none() =>
        {
            file_or_this_host(session, ThisHost::AnyMember).ok()
        }
        spec => spec,
    };
    let spec = spec.map(|spec| cluster_source::connect_with(spec, session, Logins::All));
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
    let mut report = match spec {
        Some(spec) => examine(args, spec, session)?,
        None => ask_members(args, session)?,
    };
    // The examination has the same finding, without the ways out that only this run knows.
    if let Some(run) = unfinished_note(&session.run) {
        let status = &mut report.cluster;
        status.notes.retain(|it| it.id != run.id);
        match status.problems.iter_mut().find(|it| it.id == run.id) {
            Some(same) => *same = run,
            None if run.danger == Danger::Notice || spec.is_none() => status.notes.insert(0, run),
            // The operator has accepted it.
            None => {}
        }
    }
    let is_healthy = report.cluster.problems.is_empty();
    output.emit(&report)?;
    Ok(if is_healthy {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

fn examine(args: &StatusArgs, spec: &Cluster, session: &Session) -> Outcome<Overview> {
    let collected = args.examine.collect_of(spec, session, false)?;
    let found = args.examine.examine(&collected.inventory)?;
    if found.overview.is_some() {
        return found.into_short_view().ok_or_else(etcd::not_asked);
    }
    let flags = &args.examine.etcd;
    let (shown, hosts_may_explain) = match etcd::access(flags, Some(&spec.for_inspection())) {
        // Hosts that have lost the CA are no mistake in the command line.
        Err(error) if names_no_access(flags) && !found.causes_of_outage().is_empty() => {
            let fix = format!("see {}", Query::Doctor);
            (CliError::failed(error.reason()).fix(fix), true)
        }
        Err(error) => (error, false),
        Ok(_) => {
            let error = collected.etcd_error.ok_or_else(etcd::not_asked)?;
            let is_outage = matches!(error, ClusterError::NoEndpointAnswers { .. });
            // Endpoints may name other members than the file's.
            (
                etcd::unanswered(&error),
                is_outage && flags.endpoints.is_empty(),
            )
        }
    };
    Err(if hosts_may_explain {
        with_causes(shown, &found, &collected.inventory)
    } else {
        shown
    })
}

fn names_no_access(flags: &EtcdArgs) -> bool {
    flags.endpoints.is_empty() && flags.cacert.is_none() && flags.cert.is_none()
}

/// Without a cluster file, no host is known.
fn ask_members(args: &StatusArgs, session: &Session) -> Outcome<Overview> {
    let access = etcd::access(&args.examine.etcd, None)?;
    let sources = Sources {
        run: Some(&session.run),
        ..Sources::new(Purpose::Report, None, &access)
    };
    let collected = block_on(async { collect(sources, &ClusterStatus::NEEDS).with_etcd() })?;
    let inventory = collected.map_err(|error| etcd::unanswered(&error))?;
    Overview::of(&inventory).ok_or_else(etcd::not_asked)
}

/// Adds what the hosts show to the error that no member answers.
fn with_causes(shown: CliError, examination: &Examination, inventory: &Inventory) -> CliError {
    let found = examination.causes_of_outage();
    let shown = found
        .iter()
        .map(|it| it.message.clone())
        .fold(shown, CliError::detail);
    let mut fixes = Vec::from_iter(found.into_iter().filter_map(|it| it.fix.as_ref()));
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
