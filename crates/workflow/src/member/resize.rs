//! `member replace`, `cluster grow` and `cluster shrink`, which consist of additions and removals.

use etcdha_clients::etcd::{ClusterAccess, observe_settled};
use etcdha_inventory::Part;
use etcdha_inventory::matching::MatchBy;
use etcdha_model::MemberSpec;
use etcdha_model::etcd::MemberView;
use etcdha_planner::Request;
use etcdha_planner::commands::add::is_restart_due;
use etcdha_planner::commands::replace;
use etcdha_planner::commands::size::{self, SHRINK};
use etcdha_planner::guards::known::require_cluster;

use super::add::was_restarting;
use super::phases::{MemberChange, Phase};
use super::remove::collect_for_removal;
use crate::ObserveError;
use crate::collect::next_start::observe_next_starts;
use crate::collect::{Purpose, Sources, collect};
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

/// Plans the additions after which `voters` members vote. `add` supplies the options.
///
/// # Errors
/// As for `member add`, or the cluster file names too few hosts.
pub async fn grow(
    voters: usize,
    mut add: MemberAddRequest,
    access: &ClusterAccess,
) -> Result<MemberChange, ObserveError> {
    let (spec, view) = (&add.spec, observe_settled(access).await?);
    let mut names = size::joining(spec, &view, voters)?;
    let configs = || observe_next_starts(spec, &view, &add.backup_dir);
    if names.is_empty() && is_restart_due(&view, &configs(), was_restarting(&add)) {
        // Adding a member that already votes only performs the pending restarts.
        let votes = |node: &&MemberSpec| MatchBy::PeerUrl.find(spec, node, view.voters()).is_some();
        names.extend(spec.staying_members().find(votes).map(|it| it.name.clone()));
    }
    if names.is_empty() {
        return Ok(MemberChange::none("cluster grow", &view, access));
    }
    add.names = names;
    MemberChange::add(add, None, access).await
}

/// Plans the removals after which `voters` members vote. `remove` supplies the options.
///
/// # Errors
/// As for `member remove`, for any of the members.
pub async fn shrink(
    voters: usize,
    remove: MemberRemoveRequest,
    access: &ClusterAccess,
) -> Result<MemberChange, ObserveError> {
    let sources = Sources::for_change(Purpose::Change, &remove, access);
    let inventory = collect(sources, &TO_CHOOSE).with_etcd()?;
    let (_, view) = require_cluster(&inventory)?;
    let requests = size::shrinking(&inventory, voters, &remove)?;
    let phases: Vec<_> = requests
        .into_iter()
        .filter_map(|request| phase_of(request, &remove))
        .collect();
    let leaving = phases.iter().filter_map(|phase| match phase {
        Phase::Remove(removal) => Some(removal.who.clone()),
        _ => None,
    });
    let leaving = leaving.collect();
    let change = MemberChange::plan(SHRINK, phases, leaving, access).await?;
    Ok(if change.plan.is_empty() {
        MemberChange::none(SHRINK, view, access)
    } else {
        change
    })
}

fn phase_of(removal: Request, options: &MemberRemoveRequest) -> Option<Phase> {
    match removal {
        Request::Remove(request) => Some(Phase::Remove(options.with(request))),
        Request::Clean(request) => Some(Phase::Clean(options.with(request))),
        _ => None,
    }
}
