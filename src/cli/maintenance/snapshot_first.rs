//! The flags for the snapshots that a command saves by itself, such as before a change of etcd's release.

use std::path::PathBuf;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_planner::commands::apply::upgrade::upgrades_cluster;
use etcdha_planner::commands::release::needs_snapshot;
use etcdha_steps::Plan;
use etcdha_workflow::Cluster;

use crate::cli::change::Change;
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};
use crate::cli::recipients::from_flags;
use crate::cli::session::Session;
use crate::cli::snapshot::AutomaticSave;

#[derive(Args, Debug)]
pub(in crate::cli) struct SnapshotFirst {
    /// The directory for the snapshots that an upgrade, a downgrade or a rotation saves [default: the
    /// location of backup: in the cluster file, else snapshots/ in the state directory]
    #[arg(long = "snapshot", value_name = "DIR", help_heading = "Behaviour")]
    snapshot_dir: Option<PathBuf>,

    /// Encrypt those snapshots to this age recipient (age1…), which is public; may be repeated
    /// [default: backup.recipients of the cluster file]
    #[arg(long, value_name = "AGE1…", help_heading = "Behaviour")]
    recipient: Vec<Recipient>,

    /// Encrypt those snapshots to the age recipients in this file, one per line
    #[arg(long, value_name = "FILE", help_heading = "Behaviour")]
    recipients_file: Option<PathBuf>,
}

impl SnapshotFirst {
    /// Announces a snapshot in the plan if one is due, and has it saved before the first step. An
    /// interrupted run has saved one.
    pub(in crate::cli) fn precede<'a>(
        &'a self,
        mut change: Change<'a>,
        (spec, session): (&'a Cluster, &'a Session),
        access: impl FnOnce() -> Result<ClusterAccess, CliError> + 'a,
        output: &'a Output,
    ) -> Result<Change<'a>, CliError> {
        let interrupted = change.run.interrupted();
        let is_due = |plan: &Plan| needs_snapshot(plan) || upgrades_cluster(plan);
        if interrupted.is_some_and(|it| is_due(&it.plan)) || !is_due(&change.plan) {
            return Ok(change);
        }
        change
            .plan
            .notes
            .push(self.automatic(spec, session)?.announcement());
        Ok(change.prepared_by(async move {
            let saved = self.save(spec, &access()?, session, output).await;
            saved.map_err(|error| error.detail("the cluster was not changed"))
        }))
    }

    fn automatic<'a>(
        &self,
        spec: &'a Cluster,
        session: &'a Session,
    ) -> Result<AutomaticSave<'a>, CliError> {
        let recipients = from_flags(&self.recipient, self.recipients_file.as_deref())?;
        let directory = self.snapshot_dir.as_ref().map(|path| path.join(""));
        AutomaticSave::new(spec, directory.as_deref(), recipients, session)
    }

    /// Returns the note for a rotation, whose backups include the keys if they can be encrypted.
    pub(in crate::cli) fn announcement_of_backups(
        &self,
        spec: &Cluster,
        session: &Session,
    ) -> Result<String, CliError> {
        let automatic = self.automatic(spec, session)?;
        let place = automatic.place();
        Ok(if automatic.is_encrypted() {
            format!("Encrypted backups from before and after the rotation go to {place}.")
        } else {
            format!(
                "Snapshots from before and after the rotation go to {place}. To encrypt them and add the keys for a rebuild, add --recipient."
            )
        })
    }

    /// Saves a snapshot, and says where.
    pub(in crate::cli) async fn save(
        &self,
        spec: &Cluster,
        access: &ClusterAccess,
        session: &Session,
        output: &Output,
    ) -> Result<(), CliError> {
        let place = self.automatic(spec, session)?.save(access, output).await?;
        output.note(format!("Snapshot: {}", sanitize(&place)));
        Ok(())
    }
}
