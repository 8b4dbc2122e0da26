//! The snapshot that precedes a change of etcd's release.

use std::path::PathBuf;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_planner::commands::release::needs_snapshot;
use etcdha_workflow::snapshot::save::SaveRequest;

use crate::cli::change::Change;
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::snapshot::save_unreported;

#[derive(Args, Debug)]
pub(in crate::cli) struct SnapshotFirst {
    /// The directory for the snapshot that is saved before etcd changes its release
    #[arg(
        long = "snapshot",
        alias = "snapshot-dir",
        env = "ETCDHA_SNAPSHOT_DIR",
        value_name = "DIR",
        default_value = ".",
        help_heading = "Behaviour"
    )]
    snapshot_dir: PathBuf,
}

impl SnapshotFirst {
    /// Returns whether a snapshot is due, and says so in the plan. An interrupted run has saved
    /// one.
    pub(in crate::cli) fn announce(&self, change: &mut Change<'_>) -> Result<bool, CliError> {
        let is_saved = change
            .run
            .interrupted()
            .is_some_and(|it| needs_snapshot(&it.plan));
        let is_due = needs_snapshot(&change.plan) && !is_saved;
        if is_due {
            let place = std::path::absolute(&self.snapshot_dir)?;
            change
                .plan
                .notes
                .push(format!("First a snapshot is saved in {}.", place.display()));
        }
        Ok(is_due)
    }

    pub(in crate::cli) async fn save(
        &self,
        cluster: &str,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<(), CliError> {
        let request = SaveRequest::plain(self.snapshot_dir.join(""), cluster);
        let saved = Box::pin(save_unreported(&request, access, output)).await;
        let saved = saved.map_err(|error| error.detail("the cluster was not changed"))?;
        output.note(format!("Snapshot: {}", saved.location));
        Ok(())
    }
}
