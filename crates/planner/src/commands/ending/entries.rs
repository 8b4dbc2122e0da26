//! Says what the cluster file's entries of hosts have to become after they have left or joined.
//!
//! An entry is never deleted: `state: absent` keeps the way to a host that has yet to be cleaned, and
//! the operator's comments.

use std::collections::BTreeSet;

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::nodes::is_node;
use etcdha_manifest::cluster_file_edit::{with_changed_member, with_new_member};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, MemberSpec, MemberState, NodeName, Role};
use etcdha_steps::Ending;

/// Returns the entries that differ from what the command has made of their hosts. A member may have
/// had the name of another host's entry, so the member list decides.
pub fn changed(ending: &Ending, file: &ClusterSpec, view: &ClusterView) -> Vec<MemberSpec> {
    let changed = file.entries().filter_map(|entry| {
        let is_member = view.members.iter().any(|it| is_listed_as(file, entry, it));
        let is_among = |names: &BTreeSet<NodeName>| names.contains(&entry.name);
        let mut new = entry.clone();
        if is_member {
            new.state
                .take_if(|_| entry.is_absent() && is_among(&ending.joined));
        } else if is_among(&ending.reset) || (is_among(&ending.removed) && !is_node(entry)) {
            new.state = Some(MemberState::Absent);
        } else if is_among(&ending.removed) && file.is_leaving(entry) {
            new.roles.remove(&Role::Etcd);
            new.topology = None;
        }
        (new != *entry).then_some(new)
    });
    changed.collect()
}

/// Returns the text of a cluster file that has these entries, and keeps all else. Of an entry that it has
/// already, only the state, the roles and the topology change. Returns `None` unless the result says
/// exactly that.
pub fn with_entries(text: &str, entries: &[MemberSpec]) -> Option<String> {
    let mut wanted = ClusterSpec::parse(text).ok()?.spec;
    let mut text = text.to_owned();
    for entry in entries {
        let mut new = entry.clone();
        text = match wanted.entries().find(|it| it.name == entry.name) {
            Some(old) => {
                new = MemberSpec {
                    state: entry.state,
                    roles: entry.roles.clone(),
                    topology: entry.topology,
                    ..old.clone()
                };
                with_changed_member(&text, old, &new)?
            }
            None => with_new_member(&text, entry)?,
        };
        wanted.set_entry(new);
    }
    let sorted = |mut spec: ClusterSpec| {
        spec.members.sort_by(|a, b| a.name.cmp(&b.name));
        spec.absent.sort_by(|a, b| a.name.cmp(&b.name));
        spec
    };
    (sorted(ClusterSpec::parse(&text).ok()?.spec) == sorted(wanted)).then_some(text)
}

/// Describes the edit for a plan.
pub fn describe(entries: &[MemberSpec]) -> String {
    let phrases = entries.iter().map(|entry| {
        if entry.is_absent() {
            format!("{} as absent", entry.name)
        } else {
            entry.name.to_string()
        }
    });
    Vec::from_iter(phrases).join(", ")
}
