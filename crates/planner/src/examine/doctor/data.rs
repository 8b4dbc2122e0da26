//! Judges whether the members hold one history.
//!
//! Raft compares logs, and never data. So members that were restored from different snapshots, or that
//! a fault of etcd has made skip a write, elect one leader and give different answers.

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::node_of_member;
use etcdha_model::{ClusterSpec, MemberId};

use crate::Request;
use crate::examine::declared_members::keep_one_history;
use crate::findings::{Finding, FindingId, Fix};

pub(super) fn findings(inventory: &Inventory, spec: &ClusterSpec) -> Option<Finding> {
    let fact = &inventory.etcd_details.data_groups;
    if let Some(why) = fact.failure() {
        let message = format!("not checked: whether the members have the same data: {why}");
        return Some(Finding::new(FindingId::EtcdNotChecked, message));
    }
    let (groups, view) = (
        fact.known().filter(|it| it.len() > 1)?,
        inventory.etcd.known()?,
    );
    let names = |group: &Vec<MemberId>| {
        let members = group.iter().filter_map(|id| view.member(*id));
        Vec::from_iter(members.map(|it| it.info.display_name())).join(" and ")
    };
    let message = format!(
        "the members have different data, so clients get different answers: one version is on {}",
        Vec::from_iter(groups.iter().map(names)).join(", and another on ")
    );
    let has_majority = groups.iter().any(|it| it.len() * 2 > view.voters().count());
    let odd = groups.iter().filter(|it| it.len() == 1).flatten();
    let odd = odd
        .filter_map(|id| node_of_member(spec, view.member(*id)?))
        .next();
    let fix = match odd.filter(|_| has_majority) {
        // The majority may be the side that is wrong.
        Some(node) => Fix::request(Request::replace(&node.name)).when(format!(
            "if the data of the others is right, and not that of {}",
            node.name
        )),
        None => keep_one_history(),
    };
    Some(Finding::new(FindingId::DataDiffers, message).with_fix(fix))
}
