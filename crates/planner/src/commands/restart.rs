//! `member restart`: as the members are, or with the settings of the cluster file.

use std::path::Path;

use etcdha_inventory::EtcdSetup;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::etcd_release::{changes, merged, settings_of};
use etcdha_model::{
    ClusterSpec, EtcdSpec, EtcdVersion, NodeName, Refusal, RefusalId, counted, without_secret,
};
use etcdha_plan::{Action, Plan, Receipt};

use crate::rolling::{Member, MemberEdit, RollingCluster};

const COMMAND: &str = "member restart";

/// Plans the restart of the named members, or of all.
///
/// # Errors
/// A [`Refusal`] if the cluster can't spare one of them.
pub fn plan(cluster: &RollingCluster, names: &[NodeName]) -> Result<Plan, Refusal> {
    let mut rolling = cluster.rolling()?;
    let mut members = cluster.named(names)?;
    if let Some(receipt) = &cluster.options.interrupted {
        members.retain(|member| !has_restarted(receipt, member));
    }
    for member in &members {
        rolling.restart(member.restart(&cluster.options, &MemberEdit::default())?)?;
    }
    Ok(rolling.finish(
        COMMAND,
        &format!("restart {}", counted(members.len(), "member")),
    ))
}

/// True if an interrupted run was to restart the member, and its process is no longer the one that
/// this run, or one that it continued, has found.
fn has_restarted(receipt: &Receipt, member: &Member) -> bool {
    let was_asked = receipt.request.as_ref().is_some_and(|request| {
        request.command == COMMAND
            && !request.has_option("settings")
            && (request.targets.is_empty()
                || request.targets.contains(&member.spec.name.to_string()))
    });
    let process = member.host().ok().and_then(|host| host.process);
    let is_pending = receipt.plan.steps.iter().any(|step| match &step.action {
        Action::WaitRestarted(wait) => {
            wait.id == member.listed.info.id && wait.old_process == process
        }
        _ => false,
    });
    was_asked && !is_pending && process.is_some() && member.listed.is_healthy()
}

/// Plans the restart of those members that do not run with the settings of the cluster file.
///
/// # Errors
/// As [`plan`], or a setting can't be made.
pub(crate) fn plan_settings(cluster: &RollingCluster, names: &[NodeName]) -> Result<Plan, Refusal> {
    let spec = &cluster.spec;
    let mut rolling = cluster.rolling()?;
    for member in cluster.named(names)? {
        let host = member.host()?;
        let release = member
            .listed
            .release()
            .unwrap_or_else(|| spec.etcd.version.clone());
        let flags = declared_changes(spec, &host.setup, &release)?;
        if !flags.is_empty() || host.is_outdated {
            describe(&flags).for_each(|flag| rolling.plan.add_detail(flag));
            if !flags.is_empty()
                && cluster.surroundings.apiserver(&member.spec.name).is_some()
                && host.setup.service.is_none()
            {
                rolling.note(
                    "So that kubeadm upgrade keeps these flags, then run: etcdha config upload",
                );
            }
            let edit = MemberEdit {
                flags,
                release: None,
            };
            rolling.restart(member.restart(&cluster.options, &edit)?)?;
        }
    }
    Ok(rolling.finish(COMMAND, "change the etcd settings"))
}

/// The edits that give a member the declared settings. A flag that the file lacks is never removed.
pub fn declared_changes(
    spec: &ClusterSpec,
    setup: &EtcdSetup,
    release: &EtcdVersion,
) -> Result<FlagChanges, Refusal> {
    let etcd = &spec.etcd;
    let mut wanted = settings_of(&etcd.extra_args);
    // A default `snapshotCount` is skipped, because the file may not set it at all.
    let count = Some(etcd.snapshot_count)
        .filter(|count| *count != EtcdSpec::for_version(etcd.version.clone()).snapshot_count);
    for (flag, value) in [
        ("quota-backend-bytes", etcd.quota_backend_bytes),
        ("snapshot-count", count),
    ] {
        wanted.extend(value.map(|value| (flag.to_owned(), value.to_string())));
    }
    // The file names paths on the host, which a pod may have mounted elsewhere.
    wanted.retain(|flag, value| setup.file(flag) != Some(Path::new(value)));
    let new = merged(&setup.settings, &wanted, release);
    let new = new.map_err(|why| {
        Refusal::new(
            RefusalId::FlagUnsupported,
            why,
            "remove it from etcd.extraArgs",
        )
    })?;
    Ok(changes(&setup.settings, &new))
}

/// One note for each flag.
pub fn describe(flags: &FlagChanges) -> impl Iterator<Item = String> {
    flags.iter().map(|(flag, value)| match value {
        Some(value) => without_secret(&format!("Sets --{flag}={value}")),
        None => format!("Removes --{flag}"),
    })
}
