//! Plans a save: which members to try, in which order, and where the file goes. Pure.

use std::sync::Arc;

use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{RefusalId, SnapshotLocation, bytes};
use etcdha_planner::findings::v2_keys;

use super::choose::{self, Candidate};
use super::fetch::SpoolAt;
use super::observe::{Observed, SaveRequest};
use super::reserve::{self, Reserve};
use crate::HostReader;
use etcdha_model::Refusal;

/// The plan for saving a snapshot.
#[derive(Clone, Debug)]
pub struct SavePlan {
    /// The members to try, best first.
    pub candidates: Vec<Candidate>,
    /// Where the snapshot goes.
    pub location: SnapshotLocation,
    /// Whether its name was generated, so that another one may be used instead.
    pub is_name_generated: bool,
    /// Where copies of it go.
    pub copies: Vec<SnapshotLocation>,
    /// Compression and encryption.
    pub encoding: PackOptions,
    /// Where the files for a rebuild are found.
    pub hosts: Arc<dyn HostReader>,
    /// Where it is downloaded to.
    pub spool: SpoolAt,
    /// The space that must stay free.
    pub reserve: Reserve,
    /// The cluster as it was observed.
    pub view: ClusterView,
    pub cluster_name: Option<String>,
    /// Warnings to show before the save.
    pub warnings: Vec<String>,
}

/// Plans the save.
///
/// # Errors
/// The file exists already, there is too little free space, or no member is eligible.
pub fn plan(request: &SaveRequest, observed: Observed) -> Result<SavePlan, Refusal> {
    if let Some(taken) = observed.destinations.iter().find(|found| found.is_taken) {
        return Err(Refusal::new(
            RefusalId::FileExists,
            format!("{} already exists", taken.location),
            "name another file, or a directory: etcdha then makes a name with the time",
        ));
    }
    let is_name_generated = observed
        .destinations
        .first()
        .is_some_and(|found| found.is_name_generated);
    let mut locations = observed
        .destinations
        .into_iter()
        .map(|found| found.location);
    // The main destination is always present.
    let location = locations.next().unwrap_or_else(|| request.location.clone());
    let copies: Vec<_> = locations.collect();
    let spool = match (&location, request.encoding.is_plain()) {
        (SnapshotLocation::Path(path), true) => SpoolAt::Beside(path.clone()),
        _ => SpoolAt::Within(observed.spool_dir.clone()),
    };
    let view = observed.view;
    let candidates = match &observed.pinned {
        Some((endpoint, member)) => choose::pinned(&view, endpoint, *member)?,
        None => choose::candidates(&view)?,
    };
    let largest = candidates.iter().map(|candidate| candidate.db_size).max();
    let needed = needed(largest.unwrap_or(0), &request.encoding);
    if needed.saturating_add(observed.reserved_bytes) > observed.free_bytes {
        let needed = bytes(needed.saturating_add(reserve::RESERVED_BYTES));
        let (free, reserved) = (
            bytes(observed.free_bytes),
            reserve::clause(observed.reserved_bytes),
        );
        return Err(Refusal::new(
            RefusalId::DiskSpace,
            format!(
                "{} has {free} free, and the snapshot needs up to {needed}{reserved}",
                observed.spool_dir.display()
            ),
            match location {
                SnapshotLocation::Path(_) => {
                    "free up space, or name a location on another file system"
                }
                SnapshotLocation::Object(_) => {
                    "free up space, or name another directory: --scratch DIR"
                }
            },
        ));
    }
    let mut warnings = warnings(&view);
    if let Some(contents) = &observed.v2_contents {
        warnings.push(format!("{}; {}", v2_keys::lacking(contents), v2_keys::FIX));
    }
    Ok(SavePlan {
        candidates,
        location,
        is_name_generated,
        copies,
        encoding: request.encoding.clone(),
        hosts: Arc::clone(&request.hosts),
        spool,
        reserve: observed.reserve,
        view,
        cluster_name: request.cluster_name.clone(),
        warnings,
    })
}

/// The space needed. Encryption temporarily needs twice the size. With compression, the size of the
/// result is not known in advance.
fn needed(size: u64, encoding: &PackOptions) -> u64 {
    match (encoding.compression, encoding.recipients.as_slice()) {
        (None, [_, ..]) => size.saturating_mul(2),
        _ => size,
    }
}

fn warnings(view: &ClusterView) -> Vec<String> {
    let mut warnings = Vec::new();
    if !view.has_quorum {
        warnings.push(
            "the cluster has no quorum: writes that the lost members had acknowledged may be missing"
                .to_owned(),
        );
    }
    let alarms = view.alarms.iter();
    warnings.extend(alarms.map(|alarm| {
        let member = view
            .members
            .iter()
            .find(|member| member.info.id == alarm.member);
        let name = member.map_or_else(
            || alarm.member.to_string(),
            |member| member.info.name.clone(),
        );
        format!("{name} has raised the alarm {}", alarm.kind)
    }));
    warnings
}
