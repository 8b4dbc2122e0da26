//! M066–M069: flags that put the data at risk.

use crate::lint::check::{Check, Sink};
use crate::lint::rule::Rule;
use crate::lint::subject::Workload;

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::QuotaDefault, Check::Etcd(quota_default)),
    (Rule::QuotaTooLarge, Check::Etcd(quota_too_large)),
    (Rule::ForceNewCluster, Check::Etcd(force_new_cluster)),
    (Rule::NoFsync, Check::Etcd(no_fsync)),
];

const QUOTA: &str = "quota-backend-bytes";
/// etcd's suggested maximum; it logs a warning for larger quotas.
const MAX_QUOTA: u64 = 8 << 30;

fn quota_default(workload: &Workload<'_>, sink: &mut Sink) {
    let value = workload.flags.value(QUOTA);
    if workload.flags.get(QUOTA).is_none() || value == Some("0") {
        let message = "no quota is set: writes stop when the database reaches 2 GiB";
        let fix = format!("add --{QUOTA}={MAX_QUOTA}");
        sink.report(workload.at(QUOTA), message.into(), fix);
    }
}

fn quota_too_large(workload: &Workload<'_>, sink: &mut Sink) {
    if workload
        .flags
        .value(QUOTA)
        .is_some_and(|value| value.starts_with('-'))
    {
        let message = "a negative quota means no limit: the database grows until the disk is full";
        sink.report(
            workload.at(QUOTA),
            message.into(),
            format!("--{QUOTA}={MAX_QUOTA}"),
        );
    }
    let quota = workload
        .flags
        .value(QUOTA)
        .and_then(|value| value.parse::<u64>().ok());
    if let Some(quota) = quota.filter(|&quota| quota > MAX_QUOTA) {
        let gib = quota >> 30;
        let message = format!("a quota of {gib} GiB: etcd is made for up to 8 GiB");
        sink.report(
            workload.at(QUOTA),
            message,
            format!("--{QUOTA}={MAX_QUOTA}"),
        );
    }
}

fn force_new_cluster(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "force-new-cluster";
    if workload.flags.is_true(flag) == Some(true) {
        let message = "each start throws every other member out of the cluster";
        sink.report(
            workload.at(flag),
            message.into(),
            "remove --force-new-cluster",
        );
    }
}

fn no_fsync(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "unsafe-no-fsync";
    if workload.flags.is_true(flag) == Some(true) {
        let message = "acknowledged writes are lost when the host loses power";
        sink.report(
            workload.at(flag),
            message.into(),
            "remove --unsafe-no-fsync",
        );
    }
}
