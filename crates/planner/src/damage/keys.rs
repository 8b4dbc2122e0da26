//! Finds the certificates and keys that are sound by themselves, but do not fit the others.
//!
//! Files that lead to a common key form a group. A bundle of two CAs joins their groups, so a rotation
//! never splits one. If one purpose has several groups, the largest is the cluster's.
//!
//! Invariant: workers don't vote. They may be the ones that remember the old CA after a master was set
//! up again, and that CA must not return without the old data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile};
use etcdha_model::NodeName;

use super::TriedNode;

pub(super) type Misfits<'a> = BTreeMap<(&'a NodeName, &'a Path), Damage>;

struct Entry<'a> {
    node: TriedNode<'a>,
    file: &'a NeededFile,
    group: usize,
}

impl<'a> Entry<'a> {
    fn place(&self) -> (&'a NodeName, &'a Path) {
        (self.node.name(), &self.file.path)
    }

    fn is_key(&self) -> bool {
        matches!(self.file.kind, FileKind::PrivateKey(_))
    }
}

pub(super) fn misfits<'a>(nodes: &[TriedNode<'a>]) -> Misfits<'a> {
    let entries = grouped(nodes);
    let votes = |group: usize| {
        let voters = entries
            .iter()
            .filter(|it| it.group == group && !it.is_key());
        voters.filter(|it| !it.node.member.is_worker()).count()
    };
    let mut found = Misfits::new();
    for trust in BTreeSet::from_iter(entries.iter().filter_map(|it| it.file.trust)) {
        let users = || entries.iter().filter(|it| it.file.trust == Some(trust));
        let groups = BTreeSet::from_iter(users().map(|it| it.group));
        let most = groups
            .iter()
            .map(|group| votes(*group))
            .max()
            .unwrap_or_default();
        let largest = Vec::from_iter(groups.iter().filter(|group| votes(**group) == most));
        if let [own] = largest[..] {
            let foreign = users().filter(|it| it.group != *own);
            found.extend(foreign.map(|it| (it.place(), Damage::OfAnotherCluster)));
        }
    }
    for key in &entries {
        let FileKind::PrivateKey(public) = &key.file.kind else {
            continue;
        };
        let Some(public) = entries
            .iter()
            .find(|it| it.place() == (key.node.name(), public))
        else {
            continue;
        };
        let is_pair = key.file.keys.iter().any(|it| public.file.keys.contains(it));
        match (is_pair, found.contains_key(&public.place())) {
            (true, false) | (false, true) => {}
            (true, true) => drop(found.insert(key.place(), Damage::OfAnotherCluster)),
            (false, false) => {
                found.insert(key.place(), Damage::NoPairWith(public.file.path.clone()));
                // Without a third file, either of the two may be the wrong one.
                if votes(public.group) <= 1 {
                    found.insert(public.place(), Damage::NoPairWith(key.file.path.clone()));
                }
            }
        }
    }
    found
}

fn grouped<'a>(nodes: &[TriedNode<'a>]) -> Vec<Entry<'a>> {
    let mut entries: Vec<Entry<'a>> = Vec::new();
    let mut group_of_key: BTreeMap<&str, usize> = BTreeMap::new();
    for node in nodes {
        for file in node
            .health
            .files
            .iter()
            .filter(|it| it.damage.is_none() && !it.keys.is_empty())
        {
            let joined = BTreeSet::from_iter(
                file.keys
                    .iter()
                    .filter_map(|key| group_of_key.get(key.as_str()).copied()),
            );
            let group = joined.first().copied().unwrap_or(entries.len());
            if joined.len() > 1 {
                let all = entries
                    .iter_mut()
                    .map(|it| &mut it.group)
                    .chain(group_of_key.values_mut());
                for other in all.filter(|other| joined.contains(other)) {
                    *other = group;
                }
            }
            group_of_key.extend(file.keys.iter().map(|key| (key.as_str(), group)));
            entries.push(Entry {
                node: *node,
                file,
                group,
            });
        }
    }
    entries
}
