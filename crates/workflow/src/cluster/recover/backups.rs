//! Finds the cluster's newest backup from the records beside the snapshots. It may be newer than
//! what is left on the disks.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_model::{NodeName, shell_word};
use jiff::Timestamp;

use super::observe::RecoveryObservation;
use crate::Cluster;

/// A snapshot of the cluster.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The host that has it; `None` for this machine.
    on: Option<NodeName>,
    path: PathBuf,
    /// The revision that it ends at.
    pub revision: i64,
    taken_at: Timestamp,
}

impl Backup {
    /// Describes it, such as `/var/backups/etcd/a.db on m1 (revision 7, 2026-01-01T00:00:00Z)`.
    pub fn describe(&self) -> String {
        let on = self.on.as_ref().map(|name| format!(" on {name}"));
        let (path, on) = (self.path.display(), on.unwrap_or_default());
        let (revision, at) = (self.revision, self.taken_at);
        format!("{path}{on} (revision {revision}, {at:.0})")
    }

    /// How to restore it.
    pub fn advice(&self) -> String {
        let restore = "etcdha restore";
        match self.on {
            Some(_) => format!("copy it to this machine, then: {restore} FILE"),
            None => format!("{restore} {}", shell_word(&self.path)),
        }
    }
}

/// Searches `directory` on this machine and on every reachable host.
pub(super) fn newest_backup(
    spec: &Cluster,
    observation: &RecoveryObservation,
    directory: &Path,
) -> Option<Backup> {
    let hosts = observation
        .hosts
        .iter()
        .filter_map(|(name, _)| spec.member(name));
    let hosts = spec.nodes(hosts.filter(|_| directory.is_absolute()));
    // On a tie the last one wins, which is the one on this machine.
    let locations = hosts.into_iter().map(Some).chain([None]);
    let found = locations.flat_map(|node| backups_in(spec, node.as_ref(), directory));
    found.max_by_key(|backup| backup.revision)
}

fn backups_in(spec: &Cluster, node: Option<&Node>, directory: &Path) -> Vec<Backup> {
    let place = node.map_or_else(|| directory.into(), |node| node.path(directory));
    let names = files::list(&place).unwrap_or_else(|error| {
        tracing::warn!("{error}: {}", error.source);
        Vec::new()
    });
    let is_ours = |record: &SnapshotRecord| {
        let recorded = record.cluster.members.iter();
        let mut urls = recorded.flat_map(|member| &member.peer_urls);
        let is_member = |url: &String| {
            let mut members = spec.etcd_members();
            members.any(|member| spec.peer_url(member).to_string() == *url)
        };
        let name = record.cluster.name.as_ref();
        name.map_or_else(|| urls.any(is_member), |name| *name == spec.name)
    };
    let backup = |name: &String| {
        let snapshot = name.strip_suffix(".json")?;
        names.iter().find(|name| *name == snapshot)?;
        let text = files::read_part(place.join(name), 0, SnapshotRecord::MAX_BYTES).ok()?;
        let record = SnapshotRecord::parse(&text).ok().filter(is_ours)?;
        Some(Backup {
            on: node.map(|node| node.name.clone()),
            path: directory.join(snapshot),
            revision: record.revision,
            taken_at: record.taken_at,
        })
    };
    names.iter().filter_map(backup).collect()
}
