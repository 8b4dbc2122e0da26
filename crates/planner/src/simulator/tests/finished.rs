//! After a command and its ending, `doctor` has no new warning, and `apply` has no new member to change.

use std::collections::BTreeSet;

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::nodes::is_node;
use etcdha_steps::Plan;

use crate::commands::add::postponed_restart;
use crate::commands::ending::{self, entries};
use crate::examine::doctor::Examination;
use crate::findings::{Danger, FindingId};

/// What follows from the number of members that the operator has asked for.
const CHOSEN: [FindingId; 2] = [FindingId::EvenVoters, FindingId::EtcdQuorum];

fn open_work(inventory: &Inventory) -> BTreeSet<String> {
    let (spec, view) = (
        inventory.declared.as_ref().unwrap(),
        inventory.etcd.known().unwrap(),
    );
    let mut findings = Examination::of(inventory, spec, &CHOSEN).findings;
    findings.retain(|it| it.danger != Danger::Notice && !CHOSEN.contains(&it.id));
    let warnings = findings.iter().map(|it| format!("{:?}", it.id));
    // A master that has lost its member makes the command exit with 5.
    let unlisted = spec.etcd_members().filter(|entry| {
        !is_node(entry) && !view.members.iter().any(|it| is_listed_as(spec, entry, it))
    });
    let additions = unlisted.map(|entry| format!("apply adds {}", entry.name));
    warnings.chain(additions).collect()
}

#[track_caller]
pub(super) fn assert_finished(start: &Inventory, plan: &Plan, end: &Inventory) {
    let (mut end, mut ending) = (end.clone(), etcdha_steps::Ending::default());
    let spec = end.declared.as_mut().unwrap();
    ending::add(&mut ending, plan, spec, false);
    for entry in entries::changed(&ending, spec, end.etcd.known().unwrap()) {
        end.hosts.retain(|host| host.name != entry.name);
        spec.set_entry(entry);
    }
    let mut new = &open_work(&end) - &open_work(start);
    // Of two voters, neither can restart. Any other postponed restart makes the command exit with 5.
    if end.etcd.known().unwrap().voters().count() < 3 || postponed_restart(plan).is_some() {
        new.remove(&format!("{:?}", FindingId::CouldBootstrap));
    }
    assert!(new.is_empty(), "{} leaves {new:?}", plan.headline);
}
