//! The shape of etcdha's JSON documents, and whether a program written for a release can read one.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const NULL: &str = "null";
const EMPTY_LIST: &str = "[]";

/// Returns the type at each path of a document, such as `.members[].name`, without the values.
pub fn shape(document: &Value) -> BTreeMap<String, &'static str> {
    let mut found = BTreeMap::new();
    collect(document, "", &mut found);
    found
}

fn collect(value: &Value, path: &str, found: &mut BTreeMap<String, &'static str>) {
    let kind = match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                collect(value, &format!("{path}.{name}"), found);
            }
            return;
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                collect(item, &format!("{path}[]"), found);
            }
            return;
        }
        Value::Array(_) => EMPTY_LIST,
        Value::Null => NULL,
        Value::Bool(_) => "true or false",
        Value::Number(_) => "number",
        Value::String(_) => "text",
    };
    // If a path is null in one item and has a value in another, keep the value's type.
    let known = found.entry(path.to_owned()).or_insert(kind);
    if *known == NULL {
        *known = kind;
    }
}

/// Checks that `document` has every field, with its type, of one that a release has printed.
/// `released` is that one's path below `tests/released`.
///
/// # Errors
/// A field is gone or has another type; the error lists them all.
pub fn ensure_keeps_shape(released: &str, document: &Value) -> Result<()> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../released");
    let text = fs::read(directory.join(released)).with_context(|| format!("read {released}"))?;
    let lost = lost_fields(&serde_json::from_slice(&text)?, document);
    ensure!(lost.is_empty(), "{released}: {lost:#?} in {document:#}");
    Ok(())
}

/// A null or an empty list does not show what it could hold, so it matches whatever is below it.
fn lost_fields(old: &Value, new: &Value) -> Vec<String> {
    let new = shape(new);
    let mut lost = Vec::new();
    for (old_path, old_kind) in shape(old) {
        let is_kept = new.iter().any(|(new_path, new_kind)| {
            (*new_path == old_path && *new_kind == old_kind)
                || could_hold(new_path, new_kind, &old_path)
                || could_hold(&old_path, old_kind, new_path)
        });
        if !is_kept {
            let now = new.get(&old_path).unwrap_or(&"gone");
            lost.push(format!("{old_path} was {old_kind}, and is {now}"));
        }
    }
    lost
}

/// Returns whether the value at `path` is empty, and `inner` is a path that it could have had.
fn could_hold(path: &str, kind: &str, inner: &str) -> bool {
    let Some(rest) = inner.strip_prefix(path) else {
        return false;
    };
    match kind {
        NULL => rest.is_empty() || rest.starts_with(['.', '[']),
        EMPTY_LIST => rest.starts_with('['),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_removed_field_and_a_changed_type_are_found() {
        let old = json!({"name": null, "members": [{"id": "a", "size": 1}], "alarms": []});
        let new = json!({"names": "a", "members": [{"id": 7}], "alarms": 0});
        assert_eq!(
            lost_fields(&old, &new),
            [
                ".alarms was [], and is number",
                ".members[].id was text, and is number",
                ".members[].size was number, and is gone",
                ".name was null, and is gone",
            ]
        );
    }

    #[test]
    fn added_fields_and_empty_values_are_no_loss() {
        let old = json!({"node": null, "members": [{"id": "a"}], "alarms": [], "fix": "a"});
        let new = json!({"node": {"ready": true}, "members": [], "alarms": ["a"], "fix": null, "more": 1});
        assert_eq!(lost_fields(&old, &new), [""; 0]);
    }
}
