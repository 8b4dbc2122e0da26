//! Renders the section `backup` of a cluster file.

use std::path::Path;

use super::backup::{BackupSpec, Interval, TimeOfDay};
use super::render::{Text, list, scalar};

pub(super) fn section(text: &mut Text, backup: &BackupSpec) {
    let path = |path: &Path| scalar(&path.to_string_lossy());
    text.heading("The backups that the hosts save by themselves.");
    text.line("backup:");
    text.field("location", scalar(&backup.location.to_string()), false);
    if !backup.copies.is_empty() {
        let copies = backup.copies.iter().map(ToString::to_string);
        text.field("copies", list(copies), false);
    }
    text.field("every", backup.every, backup.every == Interval::default());
    let at = format!("\"{}\"", backup.at);
    text.field("at", at, backup.at == TimeOfDay::default());
    let rules = backup.keep.rules();
    let rules = rules.map(|(key, count)| (key, (count > 0).then(|| count.to_string())));
    let keep = map(&rules).unwrap_or_else(|| "{last: 0}".to_owned());
    text.field("keep", keep, false);
    let recipients = (!backup.recipients.is_empty()).then(|| list(&backup.recipients));
    text.optional("recipients", recipients, "[age1…]");
    if backup.unencrypted {
        text.field("unencrypted", true, false);
    }
    text.optional("compress", backup.compress, "zstd");
    text.field("continuous", backup.continuous, !backup.continuous);
    let store = &backup.store;
    let fields = [
        ("endpoint", store.endpoint.as_deref().map(scalar)),
        ("region", store.region.as_deref().map(scalar)),
        ("style", store.style.map(|it| it.as_str().to_owned())),
        ("ca", store.ca.as_deref().map(path)),
        ("credentials", store.credentials.as_deref().map(path)),
    ];
    text.optional("store", map(&fields), "{credentials: s3-credentials}");
    for (key, value) in [
        ("scratch", &backup.scratch),
        ("metricsFile", &backup.metrics_file),
    ] {
        if let Some(value) = value {
            text.field(key, path(value), false);
        }
    }
}

/// Formats the fields that are set as a map on one line. Returns `None` if none is.
fn map(fields: &[(&str, Option<String>)]) -> Option<String> {
    let set = fields.iter();
    let set = set.filter_map(|(key, value)| Some(format!("{key}: {}", value.as_ref()?)));
    let set: Vec<_> = set.collect();
    (!set.is_empty()).then(|| format!("{{{}}}", set.join(", ")))
}
