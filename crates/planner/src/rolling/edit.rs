//! Turns a change of a member's flags or release into the files to write.

use etcdha_manifest::another_attempt;
use etcdha_manifest::etcd_declared::SettingsRecord;
use etcdha_manifest::etcd_edit::{FlagChanges, pod_with, pod_with_image};
use etcdha_model::EtcdVersion;
use etcdha_steps::WriteFile;

use super::MemberHost;

/// What is different after a member's restart.
#[derive(Clone, Debug, Default)]
pub struct MemberEdit {
    pub flags: FlagChanges,
    /// Another release, with its image or the path of its program.
    pub release: Option<(EtcdVersion, String)>,
    /// The new record of the flags that come from the cluster file.
    pub record: Option<SettingsRecord>,
}

impl MemberEdit {
    /// Returns the files that change, or else one unchanged file of a service.
    pub(super) fn files(&self, host: &MemberHost) -> Result<(WriteFile, Vec<WriteFile>), String> {
        let Some(service) = &host.setup.service else {
            return Ok((
                WriteFile::replacing(&host.file, self.manifest(&host.file.text)?),
                Vec::new(),
            ));
        };
        let mut edited = service.clone();
        for (flag, value) in &self.flags {
            edited.set(flag, value.as_deref())?;
        }
        if let Some((_, program)) = &self.release {
            edited.set_program(program)?;
        }
        if let Some(record) = &self.record {
            record.add_to_service(service, &mut edited);
        }
        let changed = service
            .files()
            .zip(edited.files())
            .filter(|(old, new)| old != new);
        let mut files = changed.map(|(old, new)| WriteFile::replacing(old, new.text.clone()));
        let first = files
            .next()
            .unwrap_or_else(|| WriteFile::replacing(&host.file, host.file.text.clone()));
        Ok((first, files.collect()))
    }

    fn manifest(&self, old: &str) -> Result<String, String> {
        let mut text = pod_with(old, &self.flags)?;
        if let Some((release, image)) = &self.release {
            text = pod_with_image(&text, image, release)?;
        }
        if text != old {
            let recorded = self.record.as_ref().map(|record| record.added_to(&text));
            return Ok(recorded.unwrap_or(text));
        }
        // Only another manifest makes a new pod. The step uses the next number to stop the old one.
        another_attempt(old)
            .and_then(|attempt| another_attempt(&attempt))
            .map_err(|error| error.to_string())
    }
}
