//! M060–M065: probes that restart etcd when a restart does not help.

use etcdha_model::EtcdVersion;

use crate::etcd_health;
use crate::lint::check::{Check, Sink};
use crate::lint::rule::Rule;
use crate::lint::subject::Workload;
use crate::pod::{HttpGet, Probe, ProbeAction};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::LivenessOnQuota, Check::Etcd(liveness_on_quota)),
    (
        Rule::LivenessNeedsLeader,
        Check::Etcd(liveness_needs_leader),
    ),
    (Rule::LivenessReadyz, Check::Etcd(liveness_readyz)),
    (
        Rule::StartupKillsLearner,
        Check::Etcd(startup_kills_learner),
    ),
    (Rule::ProbePathUnknown, Check::Etcd(path_unknown)),
    (Rule::LivenessMissing, Check::Etcd(liveness_missing)),
];

fn http(probe: Option<&Probe>) -> Option<(&HttpGet, &str, &str)> {
    match &probe?.action {
        ProbeAction::HttpGet(http) => {
            let (path, query) = http
                .path
                .value
                .split_once('?')
                .unwrap_or((&http.path.value, ""));
            Some((http, path, query))
        }
        _ => None,
    }
}

fn has_parameter(query: &str, pair: &str) -> bool {
    query.split('&').any(|part| part == pair)
}

/// True if the release supports the query, or is unknown.
fn understands(workload: &Workload<'_>, knows: fn(&EtcdVersion) -> bool) -> bool {
    workload.release.as_ref().is_none_or(knows)
}

fn suggested_fix(workload: &Workload<'_>) -> &'static str {
    match &workload.release {
        Some(version) if !etcd_health::has_serializable(version) => "probe /metrics instead",
        Some(version) if !etcd_health::has_livez(version) => {
            "probe /health?exclude=NOSPACE&serializable=true"
        }
        _ => "probe /livez",
    }
}

/// True if `/health` with this query fails while the quota is exhausted.
fn fails_on_quota(workload: &Workload<'_>, query: &str) -> bool {
    let excluded = has_parameter(query, "exclude=NOSPACE");
    !excluded || !understands(workload, etcd_health::has_exclude)
}

/// True if `/health` with this query fails while there is no leader.
fn fails_without_leader(workload: &Workload<'_>, query: &str) -> bool {
    let local = has_parameter(query, "serializable=true");
    !local || !understands(workload, etcd_health::has_serializable)
}

/// A bare `/health` fails for both reasons. That is one finding here, and none in M061.
fn liveness_on_quota(workload: &Workload<'_>, sink: &mut Sink) {
    if let Some((http, "/health", query)) = http(workload.container.liveness.as_ref())
        && fails_on_quota(workload, query)
    {
        let leader = if fails_without_leader(workload, query) {
            ", and while there is no leader"
        } else {
            ""
        };
        let message = format!(
            "the liveness probe fails when the quota is used up{leader}, and the kubelet kills etcd \
             again and again"
        );
        sink.report(http.path.at, message, suggested_fix(workload));
    }
}

fn liveness_needs_leader(workload: &Workload<'_>, sink: &mut Sink) {
    if let Some((http, "/health", query)) = http(workload.container.liveness.as_ref())
        && fails_without_leader(workload, query)
        && !fails_on_quota(workload, query)
    {
        let message = "the liveness probe fails while there is no leader, and the kubelet kills \
                       etcd again and again";
        sink.report(http.path.at, message.into(), suggested_fix(workload));
    }
}

/// True if the release is known to return 404 for this path, which M064 reports.
fn is_unknown(workload: &Workload<'_>, path: &str) -> bool {
    let is_new = path.starts_with("/livez") || path.starts_with("/readyz");
    is_new && !understands(workload, etcd_health::has_livez)
}

fn liveness_readyz(workload: &Workload<'_>, sink: &mut Sink) {
    if let Some((http, path, _)) = http(workload.container.liveness.as_ref())
        && path.starts_with("/readyz")
        && !is_unknown(workload, path)
    {
        let message =
            "/readyz as liveness probe kills a learner, and every member without a leader";
        sink.report(http.path.at, message.into(), "probe /livez");
    }
}

fn startup_kills_learner(workload: &Workload<'_>, sink: &mut Sink) {
    /// A startup timeout that is long enough for a slow join.
    const ENOUGH_SECONDS: u64 = 60 * 60;
    let Some(probe) = workload
        .container
        .startup
        .as_ref()
        .filter(|_| workload.joins())
    else {
        return;
    };
    let Some((http, path, query)) = http(Some(probe)) else {
        return;
    };
    if is_unknown(workload, path) {
        return;
    }
    let waits = match path {
        "/readyz" => match &workload.release {
            Some(version) if etcd_health::readyz_fails_on_learner(version) => "is promoted",
            _ => "has caught up",
        },
        "/health" if !has_parameter(query, "serializable=true") => "has caught up",
        "/health" if !understands(workload, etcd_health::has_serializable) => "has caught up",
        _ => return,
    };
    let timeout = u64::from(probe.failure_threshold) * u64::from(probe.period_seconds);
    if timeout < ENOUGH_SECONDS {
        let message = format!(
            "the startup probe fails until the joining member {waits}, and after {timeout} s the \
             kubelet kills it"
        );
        sink.report(http.path.at, message, suggested_fix(workload));
    }
}

fn path_unknown(workload: &Workload<'_>, sink: &mut Sink) {
    let Some(version) = &workload.release else {
        return sink.unknown_release();
    };
    let container = workload.container;
    for probe in [
        &container.liveness,
        &container.readiness,
        &container.startup,
    ] {
        let Some((http, path, _)) = http(probe.as_ref()) else {
            continue;
        };
        if is_unknown(workload, path) {
            let message = format!("etcd {version} has no {path}");
            sink.report(http.path.at, message, suggested_fix(workload));
        }
    }
}

fn liveness_missing(workload: &Workload<'_>, sink: &mut Sink) {
    if workload.container.liveness.is_none() {
        let message = "there is no liveness probe: nobody restarts an etcd that hangs";
        sink.report(
            workload.container.at,
            message.into(),
            suggested_fix(workload),
        );
    }
}
