//! What an operator should know about the releases that a cluster runs. Pure.

use crate::cluster::ClusterView;
use crate::model::{Concern, EtcdVersion, FORGOTTEN_PROMOTIONS, HEALS_PROMOTIONS};

/// The releases that answer, lowest first.
pub fn releases(view: &ClusterView) -> Vec<EtcdVersion> {
    let statuses = view.members.iter().filter_map(|m| m.status.as_ref().ok());
    let mut releases: Vec<EtcdVersion> = statuses.filter_map(|s| s.version.parse().ok()).collect();
    releases.sort();
    releases.dedup();
    releases
}

/// A fault in words, where a member runs a release that has it.
pub(super) fn fault_of(view: &ClusterView, id: &str) -> Option<String> {
    releases(view).into_iter().find_map(|release| {
        let fault = release.faults().find(|fault| fault.id == id)?;
        Some(format!("etcd {release} {}", fault.what))
    })
}

/// Notes for `status`: what may cost data while nobody does anything, and what the next upgrade meets.
pub(super) fn release_notes(view: &ClusterView) -> Vec<String> {
    let mut notes = Vec::new();
    for release in releases(view) {
        let faults = release.faults();
        let faults = faults.filter(|fault| fault.concerns == Concern::Data);
        notes.extend(faults.map(|fault| {
            format!(
                "etcd {release} {}: upgrade it ({})",
                fault.what, fault.source
            )
        }));
    }
    // A single member was never promoted.
    if view.voters().count() > 1 {
        notes.extend(forgotten_promotions(&releases(view)));
    }
    notes
}

/// What to know where members that were promoted are run by such a release.
pub fn forgotten_promotions(releases: &[EtcdVersion]) -> Option<String> {
    let mut releases = releases.iter();
    let release = releases.find(|release| release.has_fault(FORGOTTEN_PROMOTIONS))?;
    Some(format!(
        "etcd {release} does not record promotions in its database, and etcd 3.6 does not start from \
         such data. Before an upgrade to 3.6, {}.",
        remedy()
    ))
}

/// What repairs it. A member that starts says who it is, and what runs such a release then writes it down rightly.
/// With one start each, the last one to start has missed what the others said; hence two.
pub fn remedy() -> String {
    let (major, minor, patch) = HEALS_PROMOTIONS;
    format!("start every member twice with etcd {major}.{minor}.{patch} or a later 3.5")
}
