//! Validates the section `backup`: its paths on the hosts, its recipients and its store.

use std::path::Path;

use super::backup::BackupSpec;
use super::diagnostic::Diagnostic;
use crate::request::SnapshotRequest;

pub(super) fn check(backup: &BackupSpec, found: &mut Vec<Diagnostic>) {
    let mut places = vec![("backup.location".to_owned(), &backup.location)];
    for (index, copy) in backup.copies.iter().enumerate() {
        let field = format!("backup.copies[{index}]");
        if places.iter().any(|(_, earlier)| *earlier == copy) {
            let message = format!("{field}: {copy} is named twice");
            found.push(Diagnostic::error(&field, message).fix("delete this entry"));
        } else {
            places.push((field, copy));
        }
    }
    for (field, place) in &places {
        found.extend(place.path().and_then(|path| host_path(field, path)));
    }
    // The service's own temporary directories will do for a file that it deletes again.
    let is_private = |path: &&Path| TEMPORARY.iter().any(|it| *path == Path::new(it));
    let scratch = backup.scratch.as_deref().filter(|path| !is_private(path));
    found.extend(scratch.and_then(|path| host_path("backup.scratch", path)));
    let metrics = backup.metrics_file.as_deref();
    found.extend(metrics.and_then(|path| host_path("backup.metricsFile", path)));
    for (index, text) in backup.recipients.iter().enumerate() {
        found.extend(recipient(&format!("backup.recipients[{index}]"), text));
    }
    if backup.unencrypted && !backup.recipients.is_empty() {
        let message = "backup.unencrypted contradicts backup.recipients";
        found.push(Diagnostic::error("backup.unencrypted", message).fix("delete one of them"));
    }
    found.extend(backup.store.endpoint.as_deref().and_then(endpoint));
    let uses_store = places.iter().any(|(_, place)| place.path().is_none());
    if !uses_store && backup.store.endpoint.is_some() {
        let message = "backup.store has no effect, because no location begins with s3://";
        found.push(Diagnostic::warning("backup.store", message));
    }
}

/// The directories of which a service with `PrivateTmp=yes` has its own.
const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];

/// Checks a path that the schedule's service writes to.
fn host_path(field: &str, path: &Path) -> Option<Diagnostic> {
    let text = path.to_string_lossy();
    let why = if !path.is_absolute() {
        "is not an absolute path"
    } else if text.contains(|c: char| c.is_whitespace() || c.is_control()) {
        "has a blank or a control character"
    } else if TEMPORARY.iter().any(|it| path.starts_with(it)) {
        "is in a temporary directory, which is deleted after each run"
    } else {
        return None;
    };
    let diagnostic = Diagnostic::error(field, format!("{field}: {text:?} {why}"));
    Some(diagnostic.expected("a path on the hosts, such as one below /var/backups"))
}

/// The message never quotes the value, which may be a secret key.
fn recipient(field: &str, text: &str) -> Option<Diagnostic> {
    let is_key =
        |(prefix, key): (bech32::Hrp, Vec<u8>)| prefix.as_str() == "age" && key.len() == 32;
    if bech32::decode(text).is_ok_and(is_key) {
        return None;
    }
    let what = if has_secret_key(text) {
        "is a secret key, which must not be in the cluster file"
    } else {
        "is not a valid recipient"
    };
    let diagnostic = Diagnostic::error(field, format!("{field} {what}"));
    Some(diagnostic.expected(format!(
        "the public key, age1…, that {} prints",
        SnapshotRequest::MakeKey
    )))
}

/// Returns true if the text has a secret key of age.
pub(super) fn has_secret_key(text: &str) -> bool {
    text.to_ascii_uppercase().contains("AGE-SECRET-KEY-")
}

fn endpoint(text: &str) -> Option<Diagnostic> {
    let server = ["https://", "http://"]
        .iter()
        .find_map(|it| text.strip_prefix(it));
    let server = server.unwrap_or_default().trim_end_matches('/');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
    if !server.is_empty() && server.chars().all(is_allowed) {
        return None;
    }
    let field = "backup.store.endpoint";
    let diagnostic = Diagnostic::error(field, format!("{field} is not the URL of a server"));
    Some(diagnostic.expected("https://HOST[:PORT] or http://HOST[:PORT], without a user or a path"))
}
