//! The newest backup, with which the result of a recovery is compared.

use etcdha_model::request::{self, WorkflowRequest};
use etcdha_model::{Fix, NodeName, SnapshotLocation};
use jiff::Timestamp;

/// A snapshot of the cluster, with the segments that continue it.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The host that has it; `None` for this machine or a store.
    pub on: Option<NodeName>,
    pub snapshot: SnapshotLocation,
    /// The revision that it ends at.
    pub revision: i64,
    pub time: Timestamp,
    pub is_continued: bool,
    pub is_encrypted: bool,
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
    pub fn advice(&self) -> Fix {
        let host = self.on.as_ref().map(|name| format!("{name}:"));
        let location = format!("{}{}", host.unwrap_or_default(), self.snapshot);
        let backup = request::Backup {
            location: Some(location),
            needs_identity: self.is_encrypted,
        };
        if self.is_continued {
            WorkflowRequest::restore_at(backup, request::RestoreMoment::Revision(self.revision))
                .into()
        } else {
            WorkflowRequest::restore(backup).into()
        }
    }
}
