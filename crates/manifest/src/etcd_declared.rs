//! Which of a member's flags etcdha has set from the cluster file, and what they have replaced.
//!
//! The record is a comment in the member's manifest, or in a file of its service. So it is written
//! and rolled back together with the flags, and changes nothing for the kubelet or systemd.
//!
//! Invariant: a flag is taken back only while it has the value that etcdha gave it.

use etcdha_model::{EtcdSpec, EtcdVersion, ExtraArg, recorded_text};
use serde::{Deserialize, Serialize};

use crate::etcd_flags::knows;
use crate::etcd_pod::FlagSet;
use crate::etcd_release::{GATES, gates_of, settings_of, translated};
use crate::{EtcdConfig, EtcdService, EtcdSettings};

const PREFIX: &str = "# etcdha's record of the flags from the cluster file: ";

pub const QUOTA_FLAG: &str = "quota-backend-bytes";

/// The quota of an etcd that lacks that flag.
pub const DEFAULT_QUOTA: u64 = 2 << 30;

/// Returns the quota of an etcd that has this value for the flag. A negative value means that there is
/// none.
pub fn quota_in_effect(value: Option<&str>) -> Option<u64> {
    match value.map(str::parse::<i64>) {
        Some(Ok(bytes)) if bytes != 0 => u64::try_from(bytes).ok(),
        _ => Some(DEFAULT_QUOTA),
    }
}

/// Returns the flags that the cluster file asks for.
pub fn declared_settings(etcd: &EtcdSpec) -> EtcdSettings {
    declared(
        &etcd.extra_args,
        etcd.quota_backend_bytes,
        etcd.snapshot_count,
        &etcd.version,
    )
}

pub(crate) fn declared_for(config: &EtcdConfig) -> EtcdSettings {
    declared(
        &config.extra_args,
        config.quota_backend_bytes,
        config.snapshot_count,
        &config.version,
    )
}

fn declared(
    extra: &[ExtraArg],
    quota: Option<u64>,
    count: u64,
    release: &EtcdVersion,
) -> EtcdSettings {
    let mut settings = settings_of(extra);
    // A default `snapshotCount` is skipped, because the file may not set it at all.
    let count = Some(count).filter(|count| *count != default_count(release));
    for (flag, value) in [(QUOTA_FLAG, quota), ("snapshot-count", count)] {
        settings.extend(value.map(|value| (flag.to_owned(), value.to_string())));
    }
    settings
}

fn default_count(release: &EtcdVersion) -> u64 {
    EtcdSpec::for_version(release.clone()).snapshot_count
}

/// The flags that etcdha has set on one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsRecord {
    set: EtcdSettings,
    /// The values that some of them had before.
    #[serde(default, skip_serializing_if = "EtcdSettings::is_empty")]
    replaced: EtcdSettings,
}

impl SettingsRecord {
    /// Reads the record in a file. One that is damaged counts as none, so that its flags stay.
    pub fn read(text: &str) -> Option<Self> {
        let json = text.lines().find_map(|line| line.strip_prefix(PREFIX))?;
        serde_json::from_str(json).ok()
    }

    pub fn of_service(service: &EtcdService) -> Option<Self> {
        service.files().find_map(|file| Self::read(&file.text))
    }

    /// Returns the record for files that etcdha renders with these flags.
    pub(crate) fn of_rendered(config: &EtcdConfig, flags: &FlagSet) -> Self {
        let settings = |flags: &FlagSet| -> EtcdSettings {
            flags
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()
        };
        let plain = FlagSet::of(&EtcdConfig {
            extra_args: Vec::new(),
            quota_backend_bytes: None,
            snapshot_count: default_count(&config.version),
            ..config.clone()
        });
        // A member that can't do without its extra flags keeps them.
        let Ok(plain) = plain else {
            return Self::default();
        };
        let declared = declared_for(config);
        Self::default().after(
            &settings(&plain),
            &settings(flags),
            &declared,
            &config.version,
        )
    }

    /// Returns the flags that a member has from etcdha, and that are no longer declared.
    pub fn deleted(
        &self,
        settings: &EtcdSettings,
        declared: &EtcdSettings,
        release: &EtcdVersion,
    ) -> EtcdSettings {
        let (present, declared) = (in_effect(settings, release), split(declared, release));
        let mut deleted = split(&self.set, release);
        deleted.retain(|key, value| !declared.contains_key(key) && present.get(key) == Some(value));
        joined(deleted)
    }

    /// Returns `settings` as they were before etcdha set the flags that are no longer declared.
    pub fn without_deleted(
        &self,
        settings: &EtcdSettings,
        declared: &EtcdSettings,
        release: &EtcdVersion,
    ) -> EtcdSettings {
        let deleted = split(&self.deleted(settings, declared, release), release);
        if deleted.is_empty() {
            return settings.clone();
        }
        let (mut present, mut replaced) =
            (in_effect(settings, release), split(&self.replaced, release));
        for key in deleted.keys() {
            present.remove(key);
            present.extend(replaced.remove_entry(key));
        }
        let mut ignored = settings.clone();
        ignored.retain(|name, _| !knows(release, name));
        ignored.into_iter().chain(joined(present)).collect()
    }

    /// Returns the record for a member whose settings change from `old` to `new`.
    #[must_use]
    pub fn after(
        &self,
        old: &EtcdSettings,
        new: &EtcdSettings,
        declared: &EtcdSettings,
        release: &EtcdVersion,
    ) -> Self {
        let (old, declared) = (in_effect(old, release), split(declared, release));
        let (was_set, was_replaced) = (split(&self.set, release), split(&self.replaced, release));
        let (mut set, mut replaced) = (EtcdSettings::new(), EtcdSettings::new());
        for (key, value) in in_effect(new, release) {
            let was_own = was_set
                .get(&key)
                .is_some_and(|it| old.get(&key) == Some(it));
            let is_own = if old.get(&key) == Some(&value) {
                was_own
            } else {
                declared.contains_key(&key)
            };
            let earlier = if was_own {
                was_replaced.get(&key)
            } else {
                old.get(&key)
            };
            if is_own
                && earlier
                    .into_iter()
                    .chain([&value])
                    .all(|it| may_be_recorded(&key, it))
            {
                replaced.extend(earlier.map(|it| (key.clone(), it.clone())));
                set.insert(key, value);
            }
        }
        Self {
            set: joined(set),
            replaced: joined(replaced),
        }
    }

    /// Returns a file's text with this record in place of an earlier one. JSON has no comments.
    pub fn added_to(&self, text: &str) -> String {
        let lines = text.split_inclusive('\n');
        let mut text: String = lines.filter(|line| !line.starts_with(PREFIX)).collect();
        if self.set.is_empty() || is_json(&text) {
            return text;
        }
        let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
        if !text.is_empty() && !text.ends_with('\n') {
            text += line_break;
        }
        let json = serde_json::to_string(self).unwrap_or_default();
        [&text, PREFIX, &json, line_break].concat()
    }

    /// Puts the record into a service that was made from `old`, if possible into a file that
    /// changes anyway.
    pub fn add_to_service(&self, old: &EtcdService, edited: &mut EtcdService) {
        let changed = edited
            .files()
            .zip(old.files())
            .find(|(new, old)| new != old && !is_json(&new.text));
        let file = edited
            .files()
            .find(|file| Self::read(&file.text).is_some())
            .or(changed.map(|(new, _)| new))
            .or(edited.service.unit_files.last());
        let Some(file) = file else {
            return;
        };
        let mut recorded = edited.clone();
        recorded.replace_file(&file.path, &self.added_to(&file.text));
        // A last line that is continued would take the comment in.
        if recorded.settings() == edited.settings() {
            *edited = recorded;
        }
    }
}

fn is_json(text: &str) -> bool {
    text.trim_start_matches('\u{feff}')
        .trim_start()
        .starts_with('{')
}

/// The record may be in a file that more users can read than the one with the flag.
fn may_be_recorded(flag: &str, value: &str) -> bool {
    let text = format!("{flag}={value}");
    recorded_text(&text) == text && text.chars().all(|it| it == ' ' || it.is_ascii_graphic())
}

/// Like [`split`], for a member. etcd ignores a variable that it has no flag for.
fn in_effect(settings: &EtcdSettings, release: &EtcdVersion) -> EtcdSettings {
    let mut known = settings.clone();
    known.retain(|name, _| knows(release, name));
    split(&known, release)
}

/// Returns the settings as `release` spells them, with an entry of its own for each feature gate.
/// So they can be compared after an upgrade, too.
fn split(settings: &EtcdSettings, release: &EtcdVersion) -> EtcdSettings {
    let mut usable = settings.clone();
    usable
        .retain(|name, value| translated(&[(name.clone(), value.clone())].into(), release).is_ok());
    let mut all = translated(&usable, release).unwrap_or_default();
    let gates = gates_of(&all).into_iter();
    let gates =
        Vec::from_iter(gates.map(|(gate, value)| (format!("{GATES}={gate}"), value.to_owned())));
    all.remove(GATES);
    all.extend(gates);
    all
}

/// Reverses [`split`].
fn joined(entries: EtcdSettings) -> EtcdSettings {
    let (mut settings, mut gates) = (EtcdSettings::new(), Vec::new());
    for (key, value) in entries {
        if let Some((_, gate)) = key.split_once('=') {
            gates.push(format!("{gate}={value}"));
        } else {
            settings.insert(key, value);
        }
    }
    settings.extend((!gates.is_empty()).then(|| (GATES.to_owned(), gates.join(","))));
    settings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_release::merged;

    fn v3_5() -> EtcdVersion {
        EtcdVersion::new(3, 5, 30)
    }

    fn v3_6() -> EtcdVersion {
        EtcdVersion::new(3, 6, 5)
    }

    fn flags(text: &str) -> EtcdSettings {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    /// Gives a member the declared flags, and returns them with the record as its file has it.
    fn set(own: &str, declared: &str, release: &EtcdVersion) -> (EtcdSettings, SettingsRecord) {
        let (own, declared) = (flags(own), flags(declared));
        let new = merged(&own, &declared, release).unwrap();
        let record = SettingsRecord::default().after(&own, &new, &declared, release);
        let read = SettingsRecord::read(&record.added_to("a: b"));
        (new, read.unwrap_or_default())
    }

    #[test]
    fn only_what_etcdha_has_set_is_taken_back() {
        let own = "log-level=warn heartbeat-interval=200 max-wals=3";
        let declared = "log-level=warn heartbeat-interval=300 election-timeout=3000";
        let (mut settings, record) = set(own, declared, &v3_5());
        assert_eq!(
            record.without_deleted(&settings, &flags(declared), &v3_5()),
            settings
        );
        assert_eq!(
            record.without_deleted(&settings, &flags(""), &v3_5()),
            flags(own)
        );

        settings.insert("election-timeout".to_owned(), "4000".to_owned());
        let kept = record.without_deleted(&settings, &flags(""), &v3_5());
        assert_eq!(kept["election-timeout"], "4000");
    }

    #[test]
    fn a_second_value_keeps_the_one_from_before_the_first() {
        let (first, record) = set("max-wals=3", "max-wals=4", &v3_5());
        let second = flags("max-wals=6");
        let record = record.after(&first, &second, &second, &v3_5());
        assert_eq!(
            record.without_deleted(&second, &flags(""), &v3_5()),
            flags("max-wals=3")
        );
    }

    #[test]
    fn a_record_outlives_the_new_spellings_of_an_upgrade() {
        let own = "experimental-initial-corrupt-check=true";
        let declared =
            "experimental-corrupt-check-time=1h experimental-compact-hash-check-enabled=true";
        let (settings, record) = set(own, declared, &v3_5());
        let upgraded = translated(&settings, &v3_6()).unwrap();
        let declared = translated(&flags(declared), &v3_6()).unwrap();
        assert_eq!(
            record.without_deleted(&upgraded, &declared, &v3_6()),
            upgraded
        );
        assert_eq!(
            record.without_deleted(&upgraded, &flags(""), &v3_6()),
            flags("feature-gates=InitialCorruptCheck=true")
        );
    }

    #[test]
    fn no_comment_gets_a_secret_or_goes_into_json() {
        assert_eq!(
            set("", "discovery=https://a:b@c", &v3_5()).1,
            SettingsRecord::default()
        );
        let (_, record) = set("", "max-wals=4", &v3_5());
        assert_eq!(record.added_to("{}\n"), "{}\n");
        let text = record.added_to("a: b\r\n");
        assert_eq!(record.added_to(&text), text);
        assert_eq!(SettingsRecord::default().added_to(&text), "a: b\r\n");
    }
}
