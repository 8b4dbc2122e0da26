//! Finds the cluster's newest backup from the records beside the snapshots. It may be newer than
//! what is left on the disks.

use std::path::{Path, PathBuf};

use etcdha_backup::store::{SnapshotListing, list_on_host};
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::segments::Moment;
use etcdha_host::Host;
use etcdha_inventory::recovering::RecoveryObservation;
use etcdha_model::{NodeName, SnapshotLocation};
use etcdha_planner::commands::recover::Backup;
use jiff::Timestamp;

use crate::Cluster;

/// Where backups are looked for.
#[derive(Debug)]
pub struct BackupPlaces {
    /// A directory of this machine and of every host.
    pub directory: Option<PathBuf>,
    /// The locations that the caller has listed, such as those in a store, each with what it holds.
    pub listed: Vec<(SnapshotLocation, SnapshotListing)>,
}

impl BackupPlaces {
    /// Names them all.
    pub(super) fn describe(&self) -> String {
        let listed = self.listed.iter().map(|(place, _)| place.to_string());
        let all = listed.chain(self.directory.iter().map(|it| it.display().to_string()));
        Vec::from_iter(all).join(" or ")
    }
}

/// Searches the stores, this machine and every reachable host.
pub fn newest_backup(
    spec: &Cluster,
    observation: &RecoveryObservation,
    places: &BackupPlaces,
) -> Option<Backup> {
    let listed = places.listed.iter();
    let listed = listed.filter_map(|(_, found)| newest_in(spec, found, None));
    let Some(directory) = &places.directory else {
        return listed.max_by_key(|backup| backup.revision);
    };
    let hosts = observation
        .hosts
        .iter()
        .filter_map(|(name, _)| spec.member(name));
    let hosts = spec.nodes(hosts.filter(|_| directory.is_absolute()));
    let on_hosts = hosts
        .iter()
        .filter_map(|node| newest_in(spec, &list(&node.host, directory)?, Some(&node.name)));
    let here = std::path::absolute(directory).ok();
    let here = here.and_then(|path| newest_in(spec, &list(&Host::Local, &path)?, None));
    // On a tie the last one wins, which is the one on this machine.
    let found = on_hosts.chain(listed).chain(here);
    found.max_by_key(|backup| backup.revision)
}

fn list(host: &Host, directory: &Path) -> Option<SnapshotListing> {
    let found = list_on_host(host, directory, Timestamp::now());
    found
        .inspect_err(|error| tracing::warn!("{error}: {}", error.source))
        .ok()
}

fn newest_in(spec: &Cluster, found: &SnapshotListing, on: Option<&NodeName>) -> Option<Backup> {
    let periods = found.periods(Timestamp::now());
    let backups = periods.iter().filter_map(|period| {
        let base = period.bases.last()?;
        let stored = &found.snapshots[base.index];
        let record = stored.record.as_ref().filter(|it| is_of(spec, it))?;
        let Moment { revision, time } = period.end();
        Some(Backup {
            on: on.cloned(),
            snapshot: stored.location.clone(),
            revision,
            time,
            is_continued: revision > base.moment.revision,
            is_encrypted: record.stored.iter().any(|it| !it.recipients.is_empty()),
        })
    });
    backups.max_by_key(|backup| backup.revision)
}

/// This only selects what is mentioned. A restore compares the backup with the cluster itself.
fn is_of(spec: &Cluster, record: &SnapshotRecord) -> bool {
    let recorded = record.cluster.members.iter();
    let mut urls = recorded.flat_map(|member| &member.peer_urls);
    let is_member = |url: &String| {
        let mut members = spec.etcd_members();
        members.any(|member| spec.peer_url(member).to_string() == *url)
    };
    let name = record.cluster.name.as_ref();
    name.map_or_else(|| urls.any(is_member), |name| *name == spec.name)
}
