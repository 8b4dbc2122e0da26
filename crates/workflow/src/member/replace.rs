//! `member replace`, which consists of a removal and an addition.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::Part;
use etcdha_model::MemberSpec;
use etcdha_model::etcd::MemberView;
use etcdha_planner::Request;
use etcdha_planner::commands::replace;

use super::phases::{MemberChange, Phase};
use super::remove::collect_for_removal;
use crate::ObserveError;
use crate::request::{MemberAddRequest, MemberRemoveRequest};

/// The parts from which it is chosen who leaves, and when.
const TO_CHOOSE: [Part; 4] = [Part::Etcd, Part::Setups, Part::Databases, Part::Runs];

/// Plans that `new` takes the place of `old`, which may be the same node. `remove` and `add` supply
/// the options.
///
/// # Errors
/// The removal or the addition would be refused, or the facts can't be collected.
pub async fn replace(
    (old, new): (&MemberSpec, &MemberSpec),
    remove: MemberRemoveRequest,
    add: MemberAddRequest,
    access: &ClusterAccess,
) -> Result<MemberChange, ObserveError> {
    let mut inventory = collect_for_removal(&remove, access, &TO_CHOOSE)?;
    // Only its files can show why a member that serves has to be replaced, and reading them takes time.
    let are_all_healthy = inventory
        .etcd
        .known()
        .is_some_and(|view| view.members.iter().all(MemberView::is_healthy));
    if old.name == new.name && are_all_healthy {
        inventory =
            collect_for_removal(&remove, access, &[&TO_CHOOSE[..], &[Part::Health]].concat())?;
    }
    let requests = replace::phases(&inventory, (&old.name, &new.name), &add, &remove)?;
    let phases = requests.into_iter().filter_map(|request| match request {
        Request::Add(request) => Some(Phase::Add(add.with(request))),
        removal => phase_of(removal, &remove),
    });
    let targets = vec![old.name.to_string(), new.name.to_string()];
    MemberChange::plan(replace::COMMAND, phases.collect(), targets, access).await
}

fn phase_of(removal: Request, options: &MemberRemoveRequest) -> Option<Phase> {
    match removal {
        Request::Remove(request) => Some(Phase::Remove(options.with(request))),
        Request::Clean(request) => Some(Phase::Clean(options.with(request))),
        _ => None,
    }
}
