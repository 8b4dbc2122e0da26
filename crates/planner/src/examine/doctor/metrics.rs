//! An examination as Prometheus metrics. Pure.

use std::collections::BTreeMap;

use etcdha_inventory::JobRun;
use etcdha_model::{MetricFamily, MetricKind, Sample, render_families};

use super::Examination;
use crate::examine::overview::Overview;
use crate::examine::status::{MemberRole, MemberRow};
use crate::findings::{Area, Danger};

fn gauge(
    name: &'static str,
    help: &'static str,
    samples: impl IntoIterator<Item = Sample>,
) -> MetricFamily {
    MetricFamily {
        name,
        help,
        kind: MetricKind::Gauge,
        samples: samples.into_iter().collect(),
    }
}

fn sample(labels: &[(&'static str, &str)], value: impl Into<f64>) -> Sample {
    Sample {
        suffix: "",
        labels: labels
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect(),
        value: value.into(),
    }
}

/// Renders the metrics. Each has the label `cluster`.
pub fn render(found: &Examination) -> String {
    let findings = Danger::ALL.into_iter().flat_map(|danger| {
        Area::ALL.map(|area| {
            let count = found
                .findings
                .iter()
                .filter(|finding| (finding.danger, finding.area()) == (danger, area))
                .count();
            sample(
                &[("danger", danger.as_str()), ("area", area.as_str())],
                count as f64,
            )
        })
    });
    let expiries = found.expiries.iter().map(|expiry| {
        sample(
            &[("node", &expiry.node), ("path", &expiry.path)],
            expiry.not_after.as_second() as f64,
        )
    });
    let jobs = |value: fn(&JobRun) -> f64| {
        let of = |kind, runs: &BTreeMap<String, JobRun>| {
            Vec::from_iter(
                runs.iter()
                    .map(|(node, run)| sample(&[("kind", kind), ("node", node)], value(run))),
            )
        };
        [of("snapshot", &found.snapshots), of("drill", &found.drills)].concat()
    };
    let mut families = vec![
        gauge(
            "etcdha_check_timestamp_seconds",
            "When these facts were collected.",
            [sample(&[], found.at.as_second() as f64)],
        ),
        gauge(
            "etcdha_findings",
            "How many findings etcdha doctor has.",
            findings,
        ),
        gauge(
            "etcdha_certificate_expiry_timestamp_seconds",
            "When the first certificate of a file expires.",
            expiries,
        ),
        gauge(
            "etcdha_backup_last_run_timestamp_seconds",
            "When a job last ended.",
            jobs(|run| run.at.as_second() as f64),
        ),
        gauge(
            "etcdha_backup_last_run_succeeded",
            "1 if it succeeded.",
            jobs(|run| run.succeeded.into()),
        ),
        gauge(
            "etcdha_member_quota_bytes",
            "The size at which etcd stops writes.",
            found
                .quotas
                .iter()
                .map(|(name, quota)| sample(&[("member", name)], *quota as f64)),
        ),
    ];
    families.extend(of_backups(found));
    families.extend(found.overview.iter().flat_map(of_overview));
    for sample in families.iter_mut().flat_map(|family| &mut family.samples) {
        sample.labels.insert(0, ("cluster", found.name.clone()));
    }
    render_families(&families)
}

fn of_backups(found: &Examination) -> [MetricFamily; 2] {
    let unsaved = found.unsaved_seconds.iter();
    [
        gauge(
            "etcdha_backup_survives_total_loss",
            "1 if a scheduled backup would survive the loss of all hosts.",
            found.backup_survives.map(|survives| sample(&[], survives)),
        ),
        gauge(
            "etcdha_backup_unsaved_seconds",
            "For how long a continuous backup may have missed writes.",
            unsaved.map(|(node, seconds)| sample(&[("node", node)], *seconds as f64)),
        ),
    ]
}

fn of_overview(overview: &Overview) -> Vec<MetricFamily> {
    let rows = &overview.cluster.members;
    let members = |value: fn(&MemberRow) -> Option<u64>| {
        rows.iter()
            .filter_map(move |row| Some(sample(&[("member", &row.name)], value(row)? as f64)))
    };
    let releases = rows.iter().filter_map(|row| {
        Some(sample(
            &[
                ("member", &row.name),
                ("version", &row.live.as_ref()?.version),
            ],
            1,
        ))
    });
    let masters = overview
        .control_plane
        .iter()
        .map(|plane| sample(&[], plane.tolerates_master_failure() == Some(true)));
    vec![
        gauge(
            "etcdha_tolerated_member_failures",
            "How many more members may fail before writes stop.",
            [sample(&[], overview.cluster.tolerates as f64)],
        ),
        gauge(
            "etcdha_tolerates_master_failure",
            "1 if it is proven that any one master may die.",
            masters,
        ),
        gauge(
            "etcdha_member_up",
            "1 if the member serves, apart from alarms.",
            members(|row| Some((row.unhealthy_reason.is_none() || row.has_only_alarms).into())),
        ),
        gauge(
            "etcdha_member_leader",
            "1 for the leader.",
            members(|row| Some((row.role == MemberRole::Leader).into())),
        ),
        gauge(
            "etcdha_member_alarms",
            "How many alarms the member has raised.",
            members(|row| Some(row.alarms.len() as u64)),
        ),
        gauge(
            "etcdha_member_database_bytes",
            "The size of the database file.",
            members(|row| Some(row.live.as_ref()?.db_size)),
        ),
        gauge(
            "etcdha_member_database_in_use_bytes",
            "The part of it that is in use.",
            members(|row| Some(row.live.as_ref()?.db_in_use)),
        ),
        gauge("etcdha_member_info", "The member's release.", releases),
        gauge(
            "etcdha_apiserver_ready",
            "1 if the apiserver is ready.",
            overview
                .apiservers
                .iter()
                .map(|row| sample(&[("node", &row.node)], row.ready.is_ok())),
        ),
    ]
}
