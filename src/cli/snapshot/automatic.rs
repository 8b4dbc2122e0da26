//! Saves the snapshots that a command takes by itself.
//!
//! Invariant: they are encrypted like the declared backups, and go to the declared location or else to
//! the state directory. The working directory is often in version control, so it never gets one unasked.

use std::path::{Path, PathBuf};

use etcdha_backup::save::{SaveRequest, Saved};
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::packing::{PackOptions, Recipient};
use etcdha_model::{BackupSpec, SnapshotLocation};
use etcdha_workflow::Cluster;
use etcdha_workflow::snapshot::on_hosts::move_to_host;

use super::known_keys::remember_keys;
use super::pack_args::declared_packing;
use super::save::{request_for, save_unreported};
use super::store_args::StoreArgs;
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};
use crate::cli::session::Session;

/// Where such a snapshot goes, and how it is encrypted.
pub(in crate::cli) struct AutomaticSave<'a> {
    spec: &'a Cluster,
    session: &'a Session,
    encoding: PackOptions,
    /// The file or directory on this machine. It is used if `declared` is not, or fails.
    here: PathBuf,
    declared: Option<&'a BackupSpec>,
}

impl<'a> AutomaticSave<'a> {
    /// The path and the recipients that the operator has named take the place of the declared ones.
    pub(in crate::cli) fn new(
        spec: &'a Cluster,
        path: Option<&Path>,
        recipients: Vec<Recipient>,
        session: &'a Session,
    ) -> Result<Self, CliError> {
        let mut encoding = declared_packing(spec.backup.as_ref())?;
        if recipients.is_empty() {
            session.run.ensure_current_recipients(spec)?;
        } else {
            encoding.recipients = recipients;
        }
        let is_usable = |backup: &&BackupSpec| {
            backup.location.path().is_some()
                || backup.unencrypted
                || !encoding.recipients.is_empty()
        };
        let declared = spec
            .backup
            .as_ref()
            .filter(|_| path.is_none())
            .filter(is_usable);
        if declared.is_none() {
            encoding.compression = None;
        }
        let usual = session.run.state().join("snapshots/");
        Ok(Self {
            spec,
            session,
            encoding,
            here: std::path::absolute(path.unwrap_or(&usual))?,
            declared,
        })
    }

    /// Keeps the snapshot off the cluster's hosts, for a command that wipes them.
    pub(in crate::cli) fn off_the_hosts(mut self) -> Self {
        self.declared = self.declared.filter(|it| it.location.path().is_none());
        self
    }

    pub(in crate::cli) fn is_encrypted(&self) -> bool {
        !self.encoding.recipients.is_empty()
    }

    /// Returns the destination, as the end of a sentence.
    pub(in crate::cli) fn place(&self) -> String {
        match self.declared.map(|it| &it.location) {
            Some(SnapshotLocation::Path(path)) => format!("{} on one of the hosts", path.display()),
            Some(store) => store.to_string(),
            None => self.here.components().as_path().display().to_string(),
        }
    }

    /// Returns the note for a plan before which the snapshot is saved.
    pub(in crate::cli) fn announcement(&self) -> String {
        let form = if self.is_encrypted() {
            "encrypted"
        } else {
            "unencrypted"
        };
        format!("First a snapshot is saved, {form}, in {}.", self.place())
    }

    /// Returns the request for a snapshot that is saved to `location`.
    pub(in crate::cli) fn request(
        &self,
        location: SnapshotLocation,
    ) -> Result<SaveRequest, CliError> {
        request_for(
            Some(self.spec),
            location,
            self.encoding.clone(),
            self.session,
        )
    }

    /// Saves the snapshot, and returns its place as a command line names it.
    pub(in crate::cli) async fn save(
        &self,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<String, CliError> {
        let place = Box::pin(self.save_anywhere(access, output)).await?;
        remember_keys(self.spec, self.session);
        Ok(place)
    }

    /// The declared location is the hosts' own. That this machine can't use it must not stop a command.
    async fn save_anywhere(
        &self,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<String, CliError> {
        let warn = |why: String| {
            let text = format!(
                "the snapshot stays on this machine, and is not in {}: {why}",
                self.place()
            );
            output.warn(sanitize(&text));
        };
        if let Some(backup) = self.declared.filter(|it| it.location.path().is_none()) {
            match self.save_to_store(backup, access, output).await {
                Ok(saved) => return Ok(saved.location.to_string()),
                Err(error) => warn(error.one_line()),
            }
        }
        let saved =
            save_unreported(&self.request(self.here.clone().into())?, access, output).await?;
        let directory = self.declared.and_then(|it| it.location.path());
        if let Some((directory, file)) = directory.zip(saved.location.path()) {
            match move_to_host(self.spec, file, &saved.record, directory) {
                Ok(place) => return Ok(place),
                Err(reasons) => warn(reasons.join("; ")),
            }
        }
        Ok(saved.location.to_string())
    }

    async fn save_to_store(
        &self,
        backup: &BackupSpec,
        access: &ClusterAccess,
        output: &Output,
    ) -> Result<Saved, CliError> {
        let store = StoreArgs::default().with_declared(&backup.store);
        let request = SaveRequest {
            store: store.access([&backup.location])?,
            ..self.request(backup.location.join(""))?
        };
        save_unreported(&request, access, output).await
    }
}
