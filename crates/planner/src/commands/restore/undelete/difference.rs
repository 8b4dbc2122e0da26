//! Describes how an earlier value differs from the present one.

use etcdha_model::{bytes, some_of};
use serde_json::Value;

/// The most characters of a value that are shown.
const MAX_CHARACTERS: usize = 60;

/// An apiserver and its controllers write these, and a replacement does not set them back.
const OWN_FIELDS: [&str; 5] = [
    "metadata.resourceVersion",
    "metadata.generation",
    "metadata.managedFields",
    "metadata.annotations.deployment.kubernetes.io/revision",
    "status",
];

/// Returns a line for each field of an object that would change.
pub fn changed_fields(now: &Value, earlier: &Value, is_secret: bool) -> Vec<String> {
    let mut lines = Vec::new();
    visit_changes("", now, earlier, &mut |path, now, earlier| {
        let is_below = |own: &&str| {
            let rest = path.strip_prefix(own);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        if OWN_FIELDS.iter().any(is_below) {
            return;
        }
        lines.push(match (now, earlier) {
            _ if !is_secret => format!("{path}: {} -> {}", shown(now), shown(earlier)),
            (Value::Null, _) => format!("{path} is added"),
            (_, Value::Null) => format!("{path} is removed"),
            _ => format!("{path} changes"),
        });
    });
    lines
}

/// Describes the change of a key. Any value may be a secret, so only sizes and fields are named.
pub fn changed_value(now: &[u8], earlier: &[u8]) -> String {
    let sizes = format!(
        "{} -> {}",
        bytes(now.len() as u64),
        bytes(earlier.len() as u64)
    );
    let mut fields = Vec::new();
    if let [Ok(now), Ok(earlier)] = [now, earlier].map(serde_json::from_slice) {
        visit_changes("", &now, &earlier, &mut |path, _, _| {
            fields.push(path.to_owned());
        });
    }
    match some_of(fields.iter().map(String::as_str)).as_str() {
        "" => sizes,
        fields => format!("{sizes}, with changes in {fields}"),
    }
}

fn visit_changes(path: &str, a: &Value, b: &Value, visit: &mut dyn FnMut(&str, &Value, &Value)) {
    let below = |name: &str| format!("{path}{}{name}", if path.is_empty() { "" } else { "." });
    match (a, b) {
        _ if a == b => {}
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let names = [a, b].into_iter().filter_map(Value::as_object).flatten();
            for name in std::collections::BTreeSet::from_iter(names.map(|(name, _)| name)) {
                visit_changes(&below(name), &a[name], &b[name], visit);
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                visit_changes(&below(&index.to_string()), a, b, visit);
            }
        }
        _ => visit(path, a, b),
    }
}

fn shown(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(MAX_CHARACTERS) {
        _ if value.is_null() => "(none)".to_owned(),
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
