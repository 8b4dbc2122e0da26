//! What the members' releases allow, and which known faults they have.

use etcdha_inventory::Releases;
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::request::{Query, ReleaseRequest, WorkflowRequest};
use etcdha_model::{
    EtcdVersion, FORGOTTEN_PROMOTIONS, Fix, NodeName, PROMOTION_REPAIR_RELEASE, Refusal, RefusalId,
    advice,
};

/// The releases of the members that respond, lowest first.
pub fn releases(view: &ClusterView) -> Vec<EtcdVersion> {
    let mut releases = Vec::from_iter(view.members.iter().filter_map(MemberView::release));
    releases.sort();
    releases.dedup();
    releases
}

/// Refuses to change the members of a cluster that runs a release which etcdha does not know.
///
/// # Errors
/// `version-mismatch`.
pub fn require_supported(view: &ClusterView) -> Result<(), Refusal> {
    for member in &view.members {
        let Ok(status) = &member.status else { continue };
        let problem = match status.version.parse::<EtcdVersion>() {
            Ok(version) => version.too_new(),
            Err(error) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            let what = format!("{}: {problem}", member.info.display_name());
            let fix = "use an etcdha that manages it; status and snapshot save work with this one";
            return Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
        }
    }
    Ok(())
}

/// Refuses a restart that would start another minor release, because a package or somebody's hand has
/// replaced the program. Only `upgrade` and `downgrade` check what that needs.
///
/// # Errors
/// `version-mismatch`.
pub(crate) fn ensure_same_release_starts(
    name: &NodeName,
    releases: &Releases,
) -> Result<(), Refusal> {
    let refuse = |what, fix: Fix| Err(Refusal::new(RefusalId::VersionMismatch, what, fix));
    if let Some(why) = releases.too_old() {
        let fix = advice!(
            "give it a release that its data accepts: {} names the command",
            Query::Status
        );
        return refuse(format!("{name} would not start again: {why}"), fix);
    }
    match releases.installed.as_ref().zip(releases.running.as_ref()) {
        Some((installed, running)) if installed.minor() != running.minor() => refuse(
            format!("{name} runs etcd {running}, but a restart would start {installed}"),
            advice!(
                "install {running} on {name} again, or: {}",
                ReleaseRequest::new(installed, installed < running)
            ),
        ),
        _ => Ok(()),
    }
}

/// The target of a downgrade that is enabled and not finished.
pub fn pending_downgrade(view: &ClusterView) -> Option<&str> {
    let mut statuses = view.members.iter().filter_map(|m| m.status.as_ref().ok());
    statuses.find_map(|status| status.downgrade.as_deref())
}

/// The two ways out of a pending downgrade.
pub fn end_downgrade_advice() -> Fix {
    advice!(
        "finish it with `{}`, or run `etcdctl downgrade cancel`",
        WorkflowRequest::ChooseRelease { is_downgrade: true }
    )
}

/// Describes the known fault `id`, if a member runs a release that has it.
pub fn fault_of(view: &ClusterView, id: &str) -> Option<String> {
    releases(view).into_iter().find_map(|release| {
        let fault = release.faults().find(|fault| fault.id == id)?;
        Some(format!("etcd {release} {}", fault.what))
    })
}

/// A warning if one of `releases` does not record promotions.
pub fn forgotten_promotions(releases: &[EtcdVersion]) -> Option<String> {
    let mut releases = releases.iter();
    let release = releases.find(|release| release.has_fault(FORGOTTEN_PROMOTIONS))?;
    Some(format!(
        "etcd {release} does not record promotions in its database, and etcd 3.6 does not start from \
         such data. Before an upgrade to 3.6, {}.",
        remedy()
    ))
}

/// The fix for forgotten promotions. A starting member announces itself, and members on a fixed
/// release then record it correctly. After one start each, the last to start has missed the others'
/// announcements; hence two.
pub fn remedy() -> String {
    let (major, minor, patch) = PROMOTION_REPAIR_RELEASE;
    format!("start every member twice with etcd {major}.{minor}.{patch} or a later 3.5")
}
