//! The report of a single-member restore.

use etcdha_engine::Applied;
use etcdha_inventory::restoring::MemberTarget;
use etcdha_planner::commands::restore::member::ids;
use etcdha_steps::{Outcome, RestoreDataDir};
use etcdha_workflow::snapshot::restore::RestoreRequest;
use serde::Serialize;

use crate::cli::error::CliError;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Report, Table, bytes, sanitize};

/// A restored member.
pub(super) struct RestoreReport {
    document: v1::SnapshotRestore,
    shown_dir: String,
    is_alone: bool,
}

impl RestoreReport {
    pub(super) fn new(
        params: &RestoreDataDir,
        observed: &MemberTarget,
        request: &RestoreRequest,
    ) -> Result<Self, CliError> {
        let ids = ids(params)?;
        let snapshot = observed.snapshot.as_ref().ok();
        let summary = snapshot.map(|snapshot| &snapshot.summary);
        let alarms = summary.iter().flat_map(|summary| &summary.alarms);
        let shown_dir = request.node.path(&params.data_dir.path);
        let document = v1::SnapshotRestore {
            result: "restored",
            snapshot: params.snapshot.display().to_string(),
            sha256: snapshot.map(|snapshot| snapshot.sha256.clone()),
            hash: params.content,
            member: params.member.clone(),
            member_id: ids.member.to_string(),
            cluster_id: ids.cluster.to_string(),
            cluster_token: params.token.clone(),
            data_dir: params.data_dir.path.display().to_string(),
            wal_dir: params
                .wal_dir
                .as_ref()
                .map(|wal| wal.path.display().to_string()),
            snapshot_revision: summary.map_or(0, |summary| summary.revision),
            revision: params
                .first_revision
                .unwrap_or(summary.map_or(0, |summary| summary.revision)),
            hash_kv: None,
            dropped_members: summary
                .map(|summary| summary.members.clone())
                .unwrap_or_default(),
            dropped_alarms: alarms
                .map(|alarm| format!("{} {:x}", alarm.kind(), alarm.member_id))
                .collect(),
            size_bytes: summary.map_or(0, |summary| summary.used_bytes),
        };
        Ok(Self {
            document,
            shown_dir: shown_dir.to_string(),
            is_alone: params.members.len() == 1,
        })
    }

    /// Marks the directory as restored by an earlier run.
    pub(super) fn unchanged(mut self) -> Self {
        self.document.result = "unchanged";
        self
    }

    /// Adds the HashKV that was computed during the restore.
    pub(super) fn with_outcome(mut self, applied: &Applied) -> Self {
        if let Some(&Outcome::Restored { hash_kv, .. }) = applied.outcomes.first() {
            self.document.hash_kv = Some(hash_kv);
        }
        self
    }

    /// Returns the name of the lock that serializes restores of the same directory.
    pub(super) fn lock_name(&self) -> String {
        format!("restore-{:08x}", crc32c::crc32c(self.shown_dir.as_bytes()))
    }
}

impl Report for RestoreReport {
    const KIND: &'static str = "SnapshotRestore";

    fn document(&self) -> impl Serialize {
        &self.document
    }

    fn page(&self, page: &mut Page) {
        let found = &self.document;
        let mut table = Table::new(["MEMBER", "ID", "CLUSTER", "REVISION", "SIZE", "DIRECTORY"]);
        table.row([
            found.member.clone(),
            found.member_id.clone(),
            found.cluster_id.clone(),
            found.revision.to_string(),
            bytes(found.size_bytes),
            found.data_dir.clone(),
        ]);
        page.table(&table);
        page.blank();
        let word = match found.result {
            "unchanged" => "Restored before, and not used since",
            _ => "Restored and read back",
        };
        let hash_note = found.hash_kv.map(|hash| format!(" (HashKV {hash})"));
        let hash_note = hash_note.unwrap_or_default();
        page.line(format!("{word}: {}{hash_note}.", sanitize(&found.data_dir)));
        page.hint(if self.is_alone {
            "Next: start etcd on it, then the apiservers.".to_owned()
        } else {
            format!(
                "Next: restore the other members from the same file (token {}), then start all of \
                 them, then the apiservers.",
                sanitize(&found.cluster_token)
            )
        });
    }
}
