//! Finds what is wrong with the members, from what they answer. Pure.

use etcdha_model::etcd::{ClusterView, MemberView, NOSPACE};
use etcdha_model::{advice, counted};
use etcdha_pki::check::WARN_DAYS;

use super::declared_members::OtherMembers;
use super::release_notes::downgrade_problem;
use super::status::{ClusterStatus, MemberRole, MemberRow};
use crate::findings::{Danger, Finding, FindingId};
use crate::guards::health::ensure_no_alarm;
use crate::request::{
    Backup, CertificateRequest, Existing, RemoveRequest, SnapshotRequest, WorkflowRequest,
};
use crate::{PromoteRequest, Request};

/// How many entries a voter may lag behind the leader before that is reported. etcd keeps this many
/// (5000), and sends a snapshot to a follower that is further behind.
const LAG_WARNING: u64 = 5000;

/// Defragmenting is recommended if less than this percentage of the database file is in use.
const IN_USE_WARNING: u64 = 25;

/// Database files smaller than this are not worth defragmenting, in bytes.
const SMALL_DB: u64 = 100 * 1024 * 1024;

/// Returns the problems of a cluster. `status` has its members, and no problems yet.
pub(super) fn of_cluster(view: &ClusterView, status: &ClusterStatus) -> Vec<Finding> {
    let mut problems = match OtherMembers::restored_apart(&status.others, view) {
        Some(split) => vec![split],
        None => OtherMembers::problems(&status.others, &status.members, &status.strays),
    };
    let mut rejections = view.voters().filter_map(MemberView::rejection);
    if let Some(denial) = rejections.find(|rejection| rejection.is_about_user()) {
        problems.push(Finding::new(FindingId::UserNeeded, denial.cause()).with_fix(denial.fix()));
    }
    if !view.has_quorum {
        let message = "no quorum: the cluster accepts no writes";
        problems.push(Finding::new(FindingId::NoQuorum, message));
    }
    // Only a member's status names the leader.
    let is_leader_unknown = view.has_quorum && view.revision().is_none();
    if view.leader().is_none() && !is_leader_unknown {
        problems.push(Finding::new(FindingId::NoLeader, "no leader"));
    }
    problems.extend(view.ignores_writes.then(ignored_writes));
    let danger_of_outage = if status.has_serving_voter() {
        Danger::Warning
    } else {
        Danger::Critical
    };
    for (row, member) in status.members.iter().zip(&view.members) {
        if member.is_leftover() {
            continue;
        }
        // Every member reports an alarm as its own error, which is no outage of that member.
        if !row.has_only_alarms || view.alarms.is_empty() {
            problems.extend(outage(row).map(|finding| finding.with_danger(danger_of_outage)));
        }
        problems.extend(learner(row, view).filter(|_| member.evidence.flaw.is_none()));
        for alarm in &row.alarms {
            let message = format!("{} has raised {alarm}", row.name);
            problems.push(Finding::new(FindingId::MemberAlarm, message));
        }
        problems.extend(certificate(row));
        problems.extend(lag_and_space(row));
    }
    if let Err(refusal) = ensure_no_alarm(view) {
        let finding = Finding::new(FindingId::Alarm, "the alarm stops all writes");
        problems.push(if view.alarms.iter().all(|alarm| alarm.kind == NOSPACE) {
            finding.with_request(Request::EndNospace)
        } else {
            finding.with_fix(refusal.advice())
        });
    }
    if status.versions.len() > 1 {
        let releases = status.versions.join(", ");
        let message = format!("members run different releases: {releases}");
        problems.push(Finding::new(FindingId::ReleasesDiffer, message));
    }
    problems.extend(downgrade_problem(view));
    let voters = view.quorum().voters;
    if voters > 0 && voters.is_multiple_of(2) {
        let fewer = voters - 1;
        let message =
            format!("{voters} voting members tolerate no more failures than {fewer} would");
        problems.push(Finding::new(FindingId::EvenVoters, message));
    }
    problems
}

/// A single member that has lost its log starts a new one. It then skips the entries of that, because its
/// database says that it has applied so many already.
fn ignored_writes() -> Finding {
    let fix = advice!(
        "look for a slow disk in etcd's log. If a single member has started without member/wal, run \
         {}, then {}",
        SnapshotRequest::Save("FILE".to_owned()),
        WorkflowRequest::restore_over_running(Backup::in_file("FILE"))
    );
    let message = "etcd answers reads, but carries out no write";
    Finding::new(FindingId::WritesIgnored, message).with_fix(fix)
}

fn outage(row: &MemberRow) -> Option<Finding> {
    let name = &row.name;
    let why = row.unhealthy_reason.as_ref()?;
    let Some(rejection) = row.rejection else {
        let message = format!("{name} is not healthy: {why}");
        return Some(Finding::new(FindingId::MemberDown, message).on(row.name_in_commands()));
    };
    let message = format!("{name} runs, but can't be asked: {why}");
    let finding = Finding::new(FindingId::MemberRejectsClient, message).on(row.name_in_commands());
    // A missing user concerns all members, so its advice is given once.
    Some(if rejection.is_about_user() {
        finding
    } else {
        finding.with_fix(rejection.fix())
    })
}

fn learner(row: &MemberRow, view: &ClusterView) -> Option<Finding> {
    if row.role != MemberRole::Learner {
        return None;
    }
    let name = row.name_in_commands();
    let message = format!("{} is a learner: it does not vote yet", row.name);
    let finding = Finding::new(FindingId::Learner, message);
    if row.unhealthy_reason.is_some() && !row.has_only_alarms {
        let removal = Request::Remove(RemoveRequest::new(name));
        return Some(
            finding
                .with_condition("if it does not start")
                .with_request(removal),
        );
    }
    // Two voters tolerate no failure, so they are only a stage on the way to three.
    let allow_two = view.quorum().voters == 1;
    let condition = if allow_two {
        "if no run is adding it, and a third member follows at once"
    } else {
        "if no run is adding it"
    };
    let request = PromoteRequest {
        allow_two,
        ..PromoteRequest::new(name)
    };
    Some(
        finding
            .with_request(Request::Promote(request))
            .with_condition(condition),
    )
}

fn certificate(row: &MemberRow) -> Option<Finding> {
    let (id, when) = match row.certificate_days? {
        days @ ..0 => (
            FindingId::MemberCertificateExpired,
            format!("expired {} ago", counted(days.saturating_neg(), "day")),
        ),
        days @ ..WARN_DAYS => (
            FindingId::MemberCertificateExpires,
            format!("expires in {}", counted(days, "day")),
        ),
        _ => return None,
    };
    let message = format!("the certificate of {} {when}", row.name);
    let renewal = CertificateRequest::issue(Vec::new(), Existing::Renew);
    Some(Finding::new(id, message).with_request(Request::Certificates(renewal)))
}

fn lag_and_space(row: &MemberRow) -> Vec<Finding> {
    let name = &row.name;
    let mut problems = Vec::new();
    let Some(live) = &row.live else {
        return problems;
    };
    if live.lag > LAG_WARNING && row.role != MemberRole::Learner {
        let message = format!("{name} is {} raft entries behind the leader", live.lag);
        problems.push(Finding::new(FindingId::MemberLags, message));
    }
    let percent = live.percent_in_use();
    if live.db_size > SMALL_DB && percent < IN_USE_WARNING {
        let message = format!("{name} uses {percent} % of its database file");
        let finding = Finding::new(FindingId::DatabaseFragmented, message);
        problems.push(finding.with_request(Request::Defragment {
            names: Vec::new(),
            always: false,
        }));
    }
    problems
}
