//! Plans the edit that declares encrypted backups in the cluster file.
//!
//! Invariant: the other settings of `backup:` stay, and so do all other bytes of the file.

use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_manifest::cluster_file_edit::with_field;
use etcdha_model::{BackupSpec, ClusterSpec, FileText, RefusalId};
use etcdha_steps::{Action, FileExpectation, Step, Target, WriteFile};
use serde_json::Value;

use crate::config::writable::ensure_writable;
use crate::{ObserveError, Refusal};

/// The cluster file as it is going to be.
pub struct Declaration {
    pub text: String,
    /// The step that writes it, unless it has that text already.
    pub step: Option<Step>,
}

/// Gives `backup:` this recipient and a retention. If the file lacks the section, it gets `installed`,
/// which is the schedule that the hosts have, or else the default.
///
/// # Errors
/// The file has other recipients, or can't be edited.
pub fn declare_encrypted(
    path: &Path,
    recipient: &str,
    installed: Option<BackupSpec>,
) -> Result<Declaration, ObserveError> {
    let before = FileText::from(files::read(path)?);
    let text = edited(&before, recipient, installed).map_err(|why| {
        let what = format!("the key can't be declared in {}: {why}", path.display());
        let fix =
            "put the key's recipient into backup.recipients yourself, and leave out --backup-key";
        Refusal::new(RefusalId::UpdateByHand, what, fix)
    })?;
    if before == text {
        return Ok(Declaration { text, step: None });
    }
    ensure_writable(path)?;
    let write = WriteFile {
        what: "the encrypted backups to the cluster file".to_owned(),
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents: before.edited(&text),
        expect: FileExpectation::of_text(&before),
        starts: None,
    };
    let step = Some(Step::new(Target::Operator, Action::WriteFile(write)));
    Ok(Declaration { text, step })
}

fn edited(
    text: &str,
    recipient: &str,
    installed: Option<BackupSpec>,
) -> Result<String, &'static str> {
    const UNUSUAL: &str = "its layout can't be edited safely";
    let mut spec = ClusterSpec::parse(text).map_err(|_| UNUSUAL)?.spec;
    let (declared, names_retention) = (spec.backup.take(), spec.names_retention());
    match declared.as_ref().map(|it| it.recipients.as_slice()) {
        Some(named) if named.iter().any(|it| it == recipient) => return Ok(text.to_owned()),
        Some([_, ..]) => return Err("it has other recipients already"),
        _ => {}
    }
    let usual = BackupSpec::encrypted_for(recipient.to_owned());
    let wanted = BackupSpec {
        recipients: usual.recipients.clone(),
        unencrypted: false,
        ..declared.clone().or(installed).unwrap_or(usual)
    };
    let is_new = declared.is_none();
    let present = declared.unwrap_or_else(|| BackupSpec::new(wanted.location.clone()));
    let (present, fields) = (settings(&present), settings(&wanted));
    let is_written = |key: &str| match key {
        "location" => !is_new,
        "keep" => names_retention,
        _ => true,
    };
    let mut text = text.to_owned();
    // Each entry goes to the top of the section, where the location should end up.
    let mut fields = Vec::from_iter(fields.as_object().into_iter().flatten());
    fields.sort_by_key(|(key, _)| *key == "location");
    for (key, value) in fields {
        if present.get(key) != Some(value) || !is_written(key) {
            text = with_field(&text, "backup", key, value).ok_or(UNUSUAL)?;
        }
    }
    spec.backup = Some(wanted);
    let is_right = ClusterSpec::parse(&text).is_ok_and(|read| read.spec == spec);
    is_right.then_some(text).ok_or(UNUSUAL)
}

/// Returns the fields of a section that are set.
fn settings(backup: &BackupSpec) -> Value {
    fn without_unset(value: &mut Value) {
        if let Value::Object(fields) = value {
            fields.retain(|_, value| !value.is_null() && value.as_u64() != Some(0));
            fields.values_mut().for_each(without_unset);
        }
    }
    let mut value = serde_json::to_value(backup).unwrap_or_default();
    without_unset(&mut value);
    value
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeepSpec;

    use super::*;

    const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a # ours\n\
                        etcd: {version: 3.5.16}\nmembers: [{name: m1, address: 10.0.0.1}]\n";

    #[test]
    fn the_recipient_and_a_retention_are_added_to_what_is_declared() {
        for (section, location, last) in [
            ("", BackupSpec::USUAL_DIRECTORY, KeepSpec::USUAL.last),
            (
                "backup:\n  location: s3://etcd/p\n  unencrypted: true\n",
                "s3://etcd/p",
                KeepSpec::USUAL.last,
            ),
            (
                "backup: {location: /srv/b, keep: {last: 9}, recipients: []}\n",
                "/srv/b",
                9,
            ),
        ] {
            let text = edited(&format!("{FILE}{section}"), RECIPIENT, None).unwrap();
            let spec = ClusterSpec::parse(&text).unwrap().spec;
            assert!(text.starts_with(FILE) && spec.names_retention(), "{text}");
            let backup = spec.backup.unwrap();
            assert_eq!(backup.recipients, [RECIPIENT]);
            assert_eq!(
                (backup.location.to_string(), backup.keep.last),
                (location.to_owned(), last)
            );
            assert_eq!(edited(&text, RECIPIENT, None).unwrap(), text);
            assert!(
                edited(&text, "age1other", None)
                    .unwrap_err()
                    .contains("other recipients")
            );
        }
    }
}
