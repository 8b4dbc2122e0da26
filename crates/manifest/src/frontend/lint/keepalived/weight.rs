//! Lints weighted checks. They only change the priority, so whether the address moves depends on
//! the resulting priorities of all hosts.

use std::collections::HashSet;

use super::super::Sink;
use super::super::rule::Rule;
use super::super::sink::Location;
use super::cross_host::groups;
use super::instance::{Instance, Weight};

/// Reports each weight: as too low if all hosts are known and the address would not move, and
/// otherwise with its effect on the priority.
pub(super) fn check(instances: &[Instance], sink: &mut Sink<'_>) {
    let mut stuck = HashSet::new();
    for (address, group) in groups(instances) {
        if !is_complete(&group) {
            continue;
        }
        let candidates = Candidates::of(&group);
        for instance in &group {
            for weight in &instance.weights {
                let Some(what) = candidates.why_address_stays(instance, weight) else {
                    continue;
                };
                let name = &instance.name;
                let what = format!("{name} keeps {address} when {} fails: {what}", weight.name);
                sink.report(Rule::WeightTooLow, weight.at, what);
                stuck.insert(key(instance, weight));
            }
        }
    }
    for instance in instances {
        for weight in &instance.weights {
            if !stuck.contains(&key(instance, weight)) {
                let (
                    name,
                    Weight {
                        name: check, by, ..
                    },
                ) = (&instance.name, weight);
                let what = format!("{check} changes the priority of {name} by {by}");
                sink.report(Rule::CheckByWeight, weight.at, what);
            }
        }
    }
}

fn key<'i>(instance: &Instance, weight: &'i Weight) -> (usize, Location, Location, &'i str) {
    (instance.host, instance.at, weight.at, &weight.name)
}

/// True if all peers were given, all hosts use the same router ID, and every priority is a number.
fn is_complete(group: &[&Instance]) -> bool {
    let hosts: HashSet<_> = group.iter().map(|it| it.host).collect();
    group.iter().all(|it| {
        it.best_priority().is_some()
            && it.peers.len() < hosts.len()
            && it.valid_router_id() == group[0].valid_router_id()
    })
}

/// The two hosts that would take the address first. Two, because one may be the failing host.
struct Candidates {
    best: Vec<(i32, usize)>,
}

impl Candidates {
    /// A host with `nopreempt` never takes the address from its holder.
    fn of(group: &[&Instance]) -> Self {
        let mut best: Vec<(i32, usize)> = Vec::new();
        for instance in group.iter().filter(|it| it.preempts) {
            let Some(priority) = instance.best_priority() else {
                continue;
            };
            match best.iter_mut().find(|(_, host)| *host == instance.host) {
                Some(known) => known.0 = known.0.max(priority),
                None => best.push((priority, instance.host)),
            }
            best.sort_unstable_by(|a, b| b.cmp(a));
            best.truncate(2);
        }
        Self { best }
    }

    /// Why the address stays if only this check fails. Another host needs a strictly higher
    /// priority to take it.
    fn why_address_stays(&self, instance: &Instance, weight: &Weight) -> Option<String> {
        let left = instance.priority_on_failure(weight)?;
        let mut others = self.best.iter().filter(|(_, host)| *host != instance.host);
        match others.next() {
            None => Some("the other hosts have nopreempt".to_owned()),
            Some((best, _)) if *best <= left => Some(format!("priority {left} against {best}")),
            Some(_) => None,
        }
    }
}
