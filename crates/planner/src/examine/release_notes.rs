//! What an operator should know about the releases that a cluster runs. Pure.

use etcdha_inventory::Inventory;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, EtcdVersion, FaultScope, MemberSpec};

use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::guards::releases::{
    end_downgrade_advice, forgotten_promotions, pending_downgrade, releases,
};
use crate::{ReleaseRequest, Request};

/// The problem for `status` while a downgrade is pending.
pub(super) fn downgrade_problem(view: &ClusterView) -> Option<Finding> {
    let target = pending_downgrade(view)?;
    let message = format!("a downgrade to etcd {target} is enabled");
    Some(Finding::new(FindingId::DowngradePending, message).with_fix(end_downgrade_advice()))
}

/// The note for `status` when no member runs the cluster file's release, as after `kubeadm
/// upgrade`.
pub(super) fn outdated_file(spec: &ClusterSpec, view: &ClusterView) -> Option<Finding> {
    let declared = &spec.etcd.version;
    let running = releases(view);
    let newest = running.last().filter(|_| !running.contains(declared))?;
    let has_tag = EtcdVersion::from_image(&spec.etcd.image).is_some();
    let is_default = spec.etcd.image == spec.default_etcd_image();
    let image = if has_tag && !is_default {
        ", and the tag of etcd.image"
    } else {
        ""
    };
    let upgrade = if declared > newest {
        let request = ReleaseRequest {
            to: declared.clone(),
            is_downgrade: false,
            image: None,
            binary: None,
        };
        format!("; or upgrade them: {}", Request::ChangeRelease(request))
    } else {
        String::new()
    };
    let message = format!("the cluster file says etcd {declared}, but members run {newest}");
    let fix = format!("set etcd.version{image} to {newest} before you add a member{upgrade}");
    Some(Finding::new(FindingId::ReleaseNotInFile, message).with_fix(fix))
}

/// Returns the advice to take the members to another release. Services need its program on `host`.
pub(super) fn change_of_release(
    spec: Option<&ClusterSpec>,
    to: EtcdVersion,
    is_downgrade: bool,
    host: &str,
) -> Fix {
    let has_service = spec.is_some_and(|spec| {
        spec.etcd_members()
            .any(|member| !spec.is_static_pod(member))
    });
    Fix {
        action: has_service.then(|| format!("put etcd {to} on {host}")),
        ..Fix::request(Request::ChangeRelease(ReleaseRequest {
            to,
            is_downgrade,
            image: None,
            binary: has_service.then(|| "/PATH/etcd".to_owned()),
        }))
    }
}

/// Finds the running members whose program has been replaced, as a package does without a restart.
pub(super) fn next_releases(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let finding = |member: &MemberSpec| {
        let name = member.name.as_str();
        let releases = inventory.releases_of(&member.name);
        let too_old = releases.too_old();
        let (installed, running) = releases.installed.zip(releases.running)?;
        let id = FindingId::InstalledReleaseDiffers;
        let Some(why) = too_old else {
            let message =
                format!("{name} runs etcd {running}, but its next start would run {installed}");
            let request = ReleaseRequest {
                is_downgrade: installed < running,
                to: installed.clone(),
                image: None,
                binary: None,
            };
            let finding = Finding::new(id, message).with_request(Request::ChangeRelease(request));
            return (installed != running)
                .then(|| finding.with_condition("once every member's host has that release"));
        };
        let finding = Finding::new(id, format!("{name} would not start again: {why}"));
        let fix = format!("on {name}, install etcd {running} again");
        Some(finding.with_danger(Danger::Warning).with_fix(fix))
    };
    spec.etcd_members().filter_map(finding).collect()
}

/// Notes for `status`: known faults that can lose data in normal operation, and obstacles to the
/// next upgrade.
pub(super) fn release_notes(view: &ClusterView) -> Vec<Finding> {
    let mut notes = Vec::new();
    for release in releases(view) {
        if let Some(too_new) = release.too_new() {
            let message = format!("{too_new}: it can be shown and backed up, but not changed");
            notes.push(Finding::new(FindingId::ReleaseTooNew, message));
        }
        let faults = release.faults();
        for fault in faults.filter(|fault| fault.scope == FaultScope::Data) {
            let message = format!("etcd {release} {} ({})", fault.what, fault.source);
            notes.push(Finding::new(FindingId::ReleaseLosesData, message).with_fix("upgrade it"));
        }
    }
    // A single member was never promoted.
    if view.voters().count() > 1
        && let Some(message) = forgotten_promotions(&releases(view))
    {
        notes.push(Finding::new(FindingId::PromotionsForgotten, message));
    }
    notes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::examine::status::cluster_status;
    use crate::guards::health::require_quorum;
    use etcdha_examples::{spec_of, view};
    use etcdha_inventory::PendingRemovals;
    use etcdha_model::EtcdSpec;

    fn running(versions: [&str; 3]) -> ClusterView {
        let mut view = view(&[(1, true), (2, true), (3, true)]);
        for (member, version) in view.members.iter_mut().zip(versions) {
            member.status.as_mut().unwrap().version = version.into();
        }
        view
    }

    #[test]
    fn an_unknown_release_is_shown_and_not_changed() {
        require_quorum(&running(["3.7.1"; 3])).unwrap();
        let refusal = require_quorum(&running(["3.7.1", "3.8.0", "3.7.1"])).unwrap_err();
        assert_eq!(refusal.id.as_str(), "version-mismatch");
        assert!(
            refusal.what.starts_with("m2: etcd 3.8.0 is newer"),
            "{refusal:?}"
        );

        let status = cluster_status(
            None,
            &running(["3.8.0"; 3]),
            &BTreeMap::new(),
            &PendingRemovals::default(),
        );
        assert_eq!(status.problems, []);
        assert!(
            status.notes[0].message.starts_with("etcd 3.8.0 is newer"),
            "{status:?}"
        );
    }

    #[test]
    fn status_notes_a_cluster_file_that_names_another_release() {
        let mut spec = spec_of(3);
        spec.etcd = EtcdSpec::for_version("3.5.30".parse().unwrap());
        let notes = |versions| {
            let status = cluster_status(
                Some(&spec),
                &running(versions),
                &BTreeMap::new(),
                &PendingRemovals::default(),
            );
            crate::findings::lines(&status.notes).join("\n")
        };
        assert_eq!(
            notes(["3.6.14"; 3]),
            "the cluster file says etcd 3.5.30, but members run 3.6.14; fix: set etcd.version to \
             3.6.14 before you add a member"
        );
        assert_eq!(notes(["3.5.30", "3.6.14", "3.6.14"]), "");
    }

    #[test]
    fn a_pending_downgrade_is_a_problem() {
        let mut view = running(["3.6.14"; 3]);
        view.members[1].status.as_mut().unwrap().downgrade = Some("3.5.0".into());
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        assert_eq!(status.downgrade.as_deref(), Some("3.5.0"));
        assert_eq!(status.problems.len(), 1, "{status:?}");
        assert!(
            status.problems[0]
                .message
                .starts_with("a downgrade to etcd 3.5.0 is enabled")
        );
    }
}
