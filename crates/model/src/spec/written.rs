//! The keys that a cluster file has. `apply` compares only those with a running cluster, because a
//! default says nothing about a cluster that was set up by other means.

use std::collections::BTreeMap;

use super::yaml::{Item, Node};

/// The scalars of a cluster file by their paths, such as `etcd.dataDir` or `members[m1].dataDir`.
/// Other lists are left out. A spec that was not read from a file has none.
#[derive(Clone, Default)]
pub struct WrittenKeys(BTreeMap<String, String>);

/// Two files that differ only in the defaults that they spell out declare the same cluster.
impl PartialEq for WrittenKeys {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl std::fmt::Debug for WrittenKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WrittenKeys").finish_non_exhaustive()
    }
}

impl WrittenKeys {
    /// Reads a file that has no unknown keys, which limits its depth.
    pub(super) fn of(root: Item<'_>) -> Self {
        let mut keys = Self::default();
        keys.add("", root);
        keys
    }

    /// Returns the text of a key, if the file has it.
    pub fn get(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(String::as_str)
    }

    fn add(&mut self, path: &str, item: Item<'_>) {
        match item.node() {
            Node::Scalar(text) => {
                self.0.insert(path.to_owned(), text.to_owned());
            }
            Node::Map(entries) => {
                let dot = if path.is_empty() { "" } else { "." };
                for entry in entries {
                    self.add(&format!("{path}{dot}{}", entry.key), entry.value);
                }
            }
            Node::List(members) if path == "members" => {
                for member in members {
                    if let Some(name) = name_of(member) {
                        self.add(&format!("members[{name}]"), member);
                    }
                }
            }
            Node::List(_) | Node::Null => {}
        }
    }
}

fn name_of(member: Item<'_>) -> Option<&str> {
    let Node::Map(entries) = member.node() else {
        return None;
    };
    match entries.iter().find(|it| it.key == "name")?.value.node() {
        Node::Scalar(name) => Some(name),
        _ => None,
    }
}
