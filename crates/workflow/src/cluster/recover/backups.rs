//! Finds the cluster's newest backup from the records beside the snapshots. It may be newer than
//! what is left on the disks.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::segments::Moment;
use etcdha_host::Host;
use etcdha_model::{NodeName, SnapshotLocation, shell_word};
use jiff::Timestamp;

use super::observe::RecoveryObservation;
use crate::Cluster;
use crate::snapshot::store::{SnapshotListing, list_on_host};

/// Where backups are looked for.
#[derive(Debug)]
pub struct BackupPlaces {
    /// A directory of this machine and of every host.
    pub directory: PathBuf,
    /// The locations in a store that the cluster file declares, each with what it holds.
    pub in_stores: Vec<(SnapshotLocation, SnapshotListing)>,
}

impl BackupPlaces {
    /// Names them all.
    pub(super) fn describe(&self) -> String {
        let in_stores = self.in_stores.iter().map(|(place, _)| place.to_string());
        let all = in_stores.chain([self.directory.display().to_string()]);
        Vec::from_iter(all).join(" or ")
    }
}

/// A snapshot of the cluster, with the segments that continue it.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The host that has it; `None` for this machine or a store.
    on: Option<NodeName>,
    snapshot: SnapshotLocation,
    /// The revision that it ends at.
    pub revision: i64,
    time: Timestamp,
    is_continued: bool,
    is_encrypted: bool,
}

impl Backup {
    /// Describes it, such as `/var/backups/etcd/a.db on m1 (revision 7, 2026-01-01T00:00:00Z)`.
    pub fn describe(&self) -> String {
        let on = self.on.as_ref().map(|name| format!(" on {name}"));
        let (snapshot, on) = (&self.snapshot, on.unwrap_or_default());
        let (revision, at) = (self.revision, self.time);
        format!("{snapshot}{on} (revision {revision}, {at:.0})")
    }

    /// How to restore it.
    pub fn advice(&self) -> String {
        let host = self.on.as_ref().map(|name| format!("{name}:"));
        let location = format!("{}{}", host.unwrap_or_default(), self.snapshot);
        let mut command = format!("etcdha restore {}", shell_word(location));
        if self.is_continued {
            command += &format!(" --at {}", self.revision);
        }
        if self.is_encrypted {
            command += " --identity FILE";
        }
        command
    }
}

/// Searches the stores, this machine and every reachable host.
pub(super) fn newest_backup(
    spec: &Cluster,
    observation: &RecoveryObservation,
    places: &BackupPlaces,
) -> Option<Backup> {
    let directory = &places.directory;
    let hosts = observation
        .hosts
        .iter()
        .filter_map(|(name, _)| spec.member(name));
    let hosts = spec.nodes(hosts.filter(|_| directory.is_absolute()));
    let on_hosts = hosts
        .iter()
        .filter_map(|node| newest_in(spec, &list(&node.host, directory)?, Some(&node.name)));
    let in_stores = places.in_stores.iter();
    let in_stores = in_stores.filter_map(|(_, found)| newest_in(spec, found, None));
    let here = std::path::absolute(directory).ok();
    let here = here.and_then(|path| newest_in(spec, &list(&Host::Local, &path)?, None));
    // On a tie the last one wins, which is the one on this machine.
    let found = on_hosts.chain(in_stores).chain(here);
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
