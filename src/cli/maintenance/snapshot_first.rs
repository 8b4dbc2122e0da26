//! The snapshots that a command saves by itself, such as before a change of etcd's release.

use std::path::PathBuf;

use clap::Args;
use etcdha_backup::save::SaveRequest;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_planner::commands::release::needs_snapshot;
use etcdha_workflow::snapshot::files::FileSources;

use crate::cli::change::Change;
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::recipients::from_flags;
use crate::cli::snapshot::save_unreported;

#[derive(Args, Debug)]
pub(in crate::cli) struct SnapshotFirst {
    /// The directory for the snapshots that an upgrade, a downgrade or a rotation saves
    #[arg(
        long = "snapshot",
        alias = "snapshot-dir",
        env = "ETCDHA_SNAPSHOT_DIR",
        value_name = "DIR",
        default_value = ".",
        help_heading = "Behaviour"
    )]
    snapshot_dir: PathBuf,

    /// Encrypt those snapshots to this age recipient (age1…), which is public; may be repeated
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
        cluster: &'a str,
        access: impl FnOnce() -> Result<ClusterAccess, CliError> + 'a,
        output: &'a Output,
    ) -> Result<Change<'a>, CliError> {
        let interrupted = change.run.interrupted();
        let is_saved = interrupted.is_some_and(|it| needs_snapshot(&it.plan));
        if is_saved || !needs_snapshot(&change.plan) {
            return Ok(change);
        }
        change.plan.notes.push(self.announcement()?);
        Ok(change.prepared_by(async move { self.save(cluster, &access()?, output).await }))
    }

    fn recipients(&self) -> Result<Vec<Recipient>, CliError> {
        from_flags(&self.recipient, self.recipients_file.as_deref())
    }

    fn announcement(&self) -> Result<String, CliError> {
        let place = std::path::absolute(&self.snapshot_dir)?;
        let place = place.display();
        Ok(if self.recipients()?.is_empty() {
            format!("First a snapshot is saved in {place}. To encrypt it, add --recipient.")
        } else {
            format!("First an encrypted snapshot is saved in {place}.")
        })
    }

    /// Returns the note for a rotation, whose backups include the keys if they can be encrypted.
    pub(in crate::cli) fn announcement_of_backups(&self) -> Result<String, CliError> {
        let place = std::path::absolute(&self.snapshot_dir)?;
        let place = place.display();
        Ok(if self.recipients()?.is_empty() {
            format!(
                "Snapshots from before and after the rotation go to {place}. To encrypt them and add the keys for a rebuild, add --recipient."
            )
        } else {
            format!("Encrypted backups from before and after the rotation go to {place}.")
        })
    }

    fn request(&self, files: FileSources, cluster: &str) -> Result<SaveRequest, CliError> {
        let mut request = SaveRequest::plain(self.snapshot_dir.join(""), cluster, files.reader());
        request.encoding.recipients = self.recipients()?;
        Ok(request)
    }

    async fn save(
        &self,
        cluster: &str,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<(), CliError> {
        let saved = self
            .save_with(FileSources::default(), cluster, access, output)
            .await;
        saved.map_err(|error| error.detail("the cluster was not changed"))
    }

    /// Saves a snapshot. With a recipient, the files for a rebuild are saved too.
    pub(in crate::cli) async fn save_with(
        &self,
        files: FileSources,
        cluster: &str,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<(), CliError> {
        let request = self.request(files, cluster)?;
        let saved = Box::pin(save_unreported(&request, access, output)).await?;
        output.note(format!("Snapshot: {}", saved.location));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_snapshot_before_an_upgrade_is_encrypted_to_the_recipients() {
        let recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
        let mut flags = SnapshotFirst {
            snapshot_dir: "/backups".into(),
            recipient: Vec::new(),
            recipients_file: None,
        };
        assert!(
            flags
                .request(FileSources::default(), "a")
                .unwrap()
                .encoding
                .recipients
                .is_empty()
        );
        flags.recipient.push(recipient.parse().unwrap());
        assert_eq!(
            flags
                .request(FileSources::default(), "a")
                .unwrap()
                .encoding
                .recipients,
            flags.recipient
        );
        assert!(
            flags
                .announcement()
                .unwrap()
                .contains("an encrypted snapshot")
        );
        // The plan is announced before the question, so a wrong file is found before any change.
        flags.recipients_file = Some("/none/recipients".into());
        assert!(flags.announcement().is_err());
    }
}
