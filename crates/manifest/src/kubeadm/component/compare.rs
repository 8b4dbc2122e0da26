//! Lists how a pod differs from kubeadm's, and makes the patch that removes those differences.
//!
//! The patch is a strategic merge patch, which names the items of lists by their keys. It therefore
//! also fits where kubeadm adds the new host's own trust stores.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Map, Value, json};

use super::{ComponentPod, items, main_container};

/// The lists of a pod that are merged by a key; any other is replaced whole. Source: the
/// `patchMergeKey` tags in `k8s.io/api/core/v1/types.go`.
const MERGE_KEYS: [(&str, &str); 9] = [
    ("containers", "name"),
    ("env", "name"),
    ("hostAliases", "ip"),
    ("imagePullSecrets", "name"),
    ("initContainers", "name"),
    ("ports", "containerPort"),
    ("volumeDevices", "devicePath"),
    ("volumeMounts", "mountPath"),
    ("volumes", "name"),
];

/// Returns the field by which the items of this list are identified.
pub(super) fn merge_key(list: &str) -> Option<&'static str> {
    let found = MERGE_KEYS.iter().find(|(name, _)| *name == list);
    found.map(|(_, key)| *key)
}

/// A part of a pod that is not as kubeadm would write it. It has only names, because a value may be
/// a credential.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// A flag that kubeadm would omit, or give another value.
    Flag(String),
    /// A flag that only kubeadm would set.
    NoFlag(String),
    /// A variable of the component's container.
    Variable(String),
    /// A volume or its mount.
    Volume(String),
    /// Another container.
    Container(String),
    /// Any other field of the pod or the container.
    Field(String),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::NoFlag(name) => write!(f, "no --{name}"),
            Self::Variable(name) => write!(f, "${name}"),
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Container(name) => write!(f, "container {name}"),
            Self::Field(name) => f.write_str(name),
        }
    }
}

impl ComponentPod {
    /// Lists how it differs from what kubeadm has `rendered`.
    pub fn differences(&self, rendered: &Self) -> BTreeSet<Difference> {
        let mut found = BTreeSet::new();
        for (name, values) in &self.flags {
            if rendered.flags.get(name) != Some(values) {
                found.insert(Difference::Flag(name.clone()));
            }
        }
        let omitted = rendered.flags.keys();
        let omitted = omitted.filter(|name| !self.flags.contains_key(*name));
        found.extend(omitted.cloned().map(Difference::NoFlag));
        if self.program != rendered.program {
            found.insert(Difference::Field("command".to_owned()));
        }
        for (own, other) in [
            (&self.document["metadata"], &rendered.document["metadata"]),
            (&self.document["spec"], &rendered.document["spec"]),
            (self.container(), rendered.container()),
        ] {
            for field in changed_fields(other, own) {
                let names = changed_names(&other[field], &own[field]);
                match field {
                    "env" => found.extend(names.map(Difference::Variable)),
                    "volumes" | "volumeMounts" => found.extend(names.map(Difference::Volume)),
                    "containers" | "initContainers" => {
                        let others = names.filter(|name| name != self.component.name());
                        found.extend(others.map(Difference::Container));
                    }
                    _ => found.extend([Difference::Field(field.to_owned())]),
                }
            }
        }
        found
    }

    /// Returns the patch that turns what kubeadm has `rendered` into this pod, or `None` if they
    /// are the same.
    pub fn patch(&self, rendered: &Self) -> Option<String> {
        let patch = object_patch(&rendered.with_command(), &self.with_command());
        (!patch.is_empty()).then(|| Value::Object(patch).to_string())
    }

    fn with_command(&self) -> Value {
        let mut command = vec![self.program.clone()];
        for (name, values) in &self.flags {
            command.extend(values.iter().map(|value| format!("--{name}={value}")));
        }
        let mut document = self.document.clone();
        if let Some(container) = main_container(&mut document, self.component) {
            container["command"] = command.into();
        }
        document
    }
}

/// Kubernetes makes no difference between a missing field and an empty one, except where the
/// field's presence is its meaning, as with `emptyDir: {}`. Those are inside the items of lists.
fn is_same(one: &Value, other: &Value) -> bool {
    let is_empty = |value: &Value| value.is_null() || *value == json!({}) || *value == json!([]);
    one == other || (is_empty(one) && is_empty(other))
}

/// The names of the fields in which two objects differ.
fn changed_fields<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a str> {
    let objects = [old, new].into_iter().filter_map(Value::as_object);
    let names = objects.flat_map(Map::keys).map(String::as_str);
    names
        .filter(|name| !is_same(&old[name], &new[name]))
        .collect()
}

/// The names of the items that only one of two lists has in that form.
fn changed_names<'a>(old: &'a Value, new: &'a Value) -> impl Iterator<Item = String> {
    let only_in = |list: &'a Value, other: &'a Value| {
        items(list).filter(move |item| !items(other).any(|same| same == *item))
    };
    let changed = only_in(old, new).chain(only_in(new, old));
    changed.filter_map(|item| item["name"].as_str().map(str::to_owned))
}

fn object_patch(old: &Value, new: &Value) -> Map<String, Value> {
    let mut patch = Map::new();
    for field in changed_fields(old, new) {
        let change = match (&old[field], &new[field], merge_key(field)) {
            (old @ Value::Array(_), new, Some(key)) => list_patch(old, new, key),
            (old @ Value::Object(_), new @ Value::Object(_), _) => Some(object_patch(old, new))
                .filter(|inner| !inner.is_empty())
                .map(Value::Object),
            (_, new, _) => Some(new.clone()),
        };
        patch.extend(change.map(|change| (field.to_owned(), change)));
    }
    patch
}

/// The patch names every item that stays, so that the items keep their order.
fn list_patch(old: &Value, new: &Value, key: &str) -> Option<Value> {
    let counterpart = |list, item: &Value| items(list).find(|other| other[key] == item[key]);
    let mut patch = Vec::new();
    let mut has_changed = false;
    for item in items(new) {
        let Some(before) = counterpart(old, item) else {
            has_changed = true;
            patch.push(item.clone());
            continue;
        };
        let mut fields = object_patch(before, item);
        has_changed |= !fields.is_empty();
        fields.insert(key.to_owned(), item[key].clone());
        patch.push(fields.into());
    }
    for item in items(old).filter(|item| counterpart(new, item).is_none()) {
        has_changed = true;
        patch.push(json!({key: item[key], "$patch": "delete"}));
    }
    has_changed.then(|| patch.into())
}
