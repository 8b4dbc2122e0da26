//! The cases of `fields.yaml`, which says what `apply` does when a field of the cluster file changes.

use std::collections::BTreeSet;

use etcdha_model::{ClusterSpec, yaml};
use serde_json::Value;

/// The kinds of running cluster on which each field is tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    SingleMaster,
    ThreeMasters,
    PlainEtcd,
}

/// What `apply` does with a new value. `fields.yaml` explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    Applied,
    Refused,
    AlwaysRefused,
    NoEffect,
    NotSimulated,
}

pub struct Case {
    /// Its path, such as `members[].dataDir`.
    pub field: String,
    pub values: [Value; 2],
    entry: Value,
}

/// Reads the table.
///
/// # Panics
/// It is malformed.
pub fn cases() -> Vec<Case> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/fields.yaml");
    let table: Value = yaml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let case = |(name, entry): (&String, &Value)| Case {
        field: name.split(' ').next().unwrap().to_owned(),
        values: serde_json::from_value(entry["values"].clone()).unwrap(),
        entry: entry.clone(),
    };
    table["cases"]
        .as_object()
        .unwrap()
        .iter()
        .map(case)
        .collect()
}

impl Case {
    /// Returns what `apply` does on this kind of cluster with the first value, and with the second.
    ///
    /// # Panics
    /// The table does not say so, or gives no reason where one is needed.
    pub fn expected(&self, kind: Kind) -> [Expected; 2] {
        let key = match kind {
            Kind::SingleMaster => "single",
            Kind::ThreeMasters => "three",
            Kind::PlainEtcd => "plain",
        };
        let text = self.entry[key].as_str().or(self.entry["expect"].as_str());
        let text = text.unwrap_or_default();
        let parse = |text: &str| match text.split_once(", because ").ok_or(text) {
            Err("applied") => Expected::Applied,
            Err("refused") => Expected::Refused,
            Err("always refused") => Expected::AlwaysRefused,
            Ok(("no effect", _)) => Expected::NoEffect,
            Ok(("not simulated", _)) => Expected::NotSimulated,
            _ => panic!("{}, {key}: {text:?}", self.field),
        };
        let (set, changed) = text.split_once(", then ").unwrap_or((text, text));
        [parse(set), parse(changed)]
    }

    /// Returns the file with the other keys that the field needs.
    pub fn prepared(&self, file: &Value) -> Value {
        let others = self.entry["with"].as_object().into_iter().flatten();
        others.fold(file.clone(), |file, (path, value)| {
            edited(&file, path, Some(value))
        })
    }

    /// Returns the file with the field set to a value, or without it.
    pub fn file_with(&self, file: &Value, value: Option<&Value>) -> Value {
        edited(file, &self.field, value)
    }

    /// Returns true if a message names the field. Between the brackets, it may have a member's name.
    pub fn is_named_in(&self, message: &str) -> bool {
        self.field.split("[]").all(|part| message.contains(part))
    }
}

/// Returns the file with a field set, or without it. `[]` in a path stands for the first entry of a list.
pub fn edited(file: &Value, path: &str, value: Option<&Value>) -> Value {
    let mut file = file.clone();
    let mut keys = Vec::from_iter(path.split('.'));
    let last = keys.pop().unwrap();
    let mut map = &mut file;
    for key in keys {
        map = match key.strip_suffix("[]") {
            Some(list) => &mut map[list][0],
            None => &mut map[key],
        };
    }
    match value {
        Some(value) => map[last] = value.clone(),
        None => drop(map.as_object_mut().map(|map| map.remove(last))),
    }
    file
}

/// Returns the paths of all fields in the schema that have no fields of their own. Any list but
/// `members` counts as one field.
pub fn fields_of_schema() -> BTreeSet<String> {
    let schema = ClusterSpec::json_schema();
    let mut fields = BTreeSet::new();
    let mut open = vec![(String::new(), &schema)];
    while let Some((path, rule)) = open.pop() {
        if let Some(target) = rule["$ref"].as_str() {
            open.push((path, schema.pointer(&target[1..]).unwrap()));
        } else if let Some(choices) = rule["anyOf"].as_array() {
            let choices = choices.iter().filter(|it| it["type"] != "null");
            open.extend(choices.map(|it| (path.clone(), it)));
        } else if let Some(properties) = rule["properties"].as_object() {
            open.extend(
                properties
                    .iter()
                    .map(|(key, it)| (format!("{path}.{key}"), it)),
            );
        } else if path == ".members" {
            open.push((format!("{path}[]"), &rule["items"]));
        } else {
            fields.insert(path[1..].to_owned());
        }
    }
    fields
}
