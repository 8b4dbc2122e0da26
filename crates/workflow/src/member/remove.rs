//! Collects the inventory for `member remove`, as it will be after the phases before it.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::files::FileError;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::repointing::{Repointing, Serving};
use etcdha_inventory::{Inventory, Part, PendingRemovals};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{MemberSpec, Role};
use etcdha_planner::commands::remove::{self, Leaving, RemovalFacts, RemoveSummary};
use etcdha_planner::commands::replace;
use etcdha_planner::examine::second_cluster::explain;
use etcdha_planner::guards::known::require_cluster;
use etcdha_planner::request::{RepointRequest, ServerSelection};
use etcdha_planner::simulator::{predict, promoted, serving_endpoints};
use etcdha_steps::Step;

use super::departure;
use crate::apiserver::nodes::{apiservers_using, find_manifest};
use crate::collect::repointing::{self, unverified_first};
use crate::collect::{Purpose, Sources, collect};
use crate::request::MemberRemoveRequest;
use crate::{Cluster, ObserveError};

/// Collects all facts that `member remove` needs. Returns the access for the rest of the run, too,
/// which has the members that respond and stay.
///
/// # Errors
/// No member responds, or files can't be read.
pub(crate) async fn observe(
    request: &MemberRemoveRequest,
    access: &ClusterAccess,
    earlier: &[Step],
) -> Result<(Inventory, RemovalFacts, ClusterAccess), ObserveError> {
    let inventory = predict(
        collect_for_removal(request, access, &remove::NEEDS)?,
        earlier,
    );
    let leaving = Leaving::find(request, &inventory)?;
    let departing = leaving.node.as_ref().filter(|_| leaving.takes_host_along);
    let to_wipe = departing
        .map(|node| departure::of_former_member(&request.spec, node, &[], &request.backup_dir))
        .transpose()?;
    let (_, view) = require_cluster(&inventory)?;
    let mut staying = serving_endpoints(earlier, &request.spec, view);
    staying.retain(|url| {
        let mut with_process = leaving.listed.iter().filter(|member| !member.is_leftover());
        with_process.all(|member| !member.info.client_urls.contains(url))
    });
    let access = access.with_endpoints(staying);
    let mut repointing = None;
    if !request.keep_apiservers && !access.endpoints.is_empty() {
        repointing = Box::pin(apiservers(request, &leaving, &access, earlier)).await?;
    }
    if let Some((facts, runs)) = repointing.as_mut().zip(inventory.runs.known()) {
        adjust_for_second_cluster(request, view, &runs.removals, facts)?;
    }
    let facts = RemovalFacts {
        repointing,
        to_wipe,
    };
    Ok((inventory, facts, access))
}

/// Says what is left to do if a removal has left an apiserver on a host that should have a member.
pub fn master_without_member(spec: &Cluster, summary: &RemoveSummary) -> Option<String> {
    let master = spec.member(summary.stays_master.as_ref()?)?;
    let found = find_manifest(&spec.node(master), master, spec).ok()?;
    (!matches!(found, FoundManifest::None)).then(|| remove::without_member_warning(&master.name))
}

/// Collects these parts of the real cluster, some of whose hosts may run a second one.
///
/// # Errors
/// No member responds, or an unrelated cluster responds, too.
pub(super) fn collect_for_removal(
    request: &MemberRemoveRequest,
    access: &ClusterAccess,
    parts: &[Part],
) -> Result<Inventory, ObserveError> {
    let sources = Sources {
        named: Some(&request.who),
        ..Sources::for_change(Purpose::Removal, request, access)
    };
    let inventory = collect(sources, parts).with_etcd()?;
    let (spec, view) = require_cluster(&inventory)?;
    let earlier = inventory
        .runs
        .known()
        .map(|runs| runs.removals.clone())
        .unwrap_or_default();
    if view
        .foreign()
        .any(|other| explain(spec, view, &earlier, other).is_none())
    {
        return Err(view.several_clusters(&access.endpoints).into());
    }
    Ok(inventory)
}

/// Observes the apiservers that use the member. Returns `None` if there are none.
async fn apiservers(
    request: &MemberRemoveRequest,
    leaving: &Leaving,
    access: &ClusterAccess,
    earlier: &[Step],
) -> Result<Option<Repointing>, ObserveError> {
    let names = apiservers_using(&request.spec, &leaving.client_urls)?;
    let commands = [remove::COMMAND, replace::COMMAND];
    let names = unverified_first(&request.spec, &request.receipts, &commands, names);
    if names.is_empty() {
        return Ok(None);
    }
    let mut repoint = request.with(RepointRequest {
        names,
        joining: promoted(earlier),
        ..RepointRequest::new(ServerSelection::of(request.spec.topology))
    });
    repoint.spec = without(&request.spec, leaving.node.as_ref());
    repointing::observe(&repoint, access).await.map(Some)
}

/// The cluster file as it will be: the member's node stays, without the etcd role.
fn without(spec: &Cluster, leaving: Option<&MemberSpec>) -> Cluster {
    let mut spec = spec.clone();
    let members = spec.members.iter_mut();
    for member in members.filter(|member| leaving.is_some_and(|it| it.name == member.name)) {
        member.roles.remove(&Role::Etcd);
    }
    spec
}

/// Corrects the apiserver facts for a second cluster. An apiserver that uses only present or former
/// hosts of this cluster counts as serving it, whatever responds there now. One that uses a second
/// cluster does not count as ready.
fn adjust_for_second_cluster(
    request: &MemberRemoveRequest,
    view: &ClusterView,
    earlier: &PendingRemovals,
    facts: &mut Repointing,
) -> Result<(), FileError> {
    let spec = &request.spec;
    let mut gone: Vec<_> = view
        .others
        .iter()
        .flat_map(|it| it.endpoints.clone())
        .collect();
    if !gone.is_empty() {
        let on_second_cluster = apiservers_using(spec, &gone)?;
        facts
            .others
            .retain(|other| !on_second_cluster.contains(&other.name));
        for node in facts
            .nodes
            .iter_mut()
            .filter(|it| on_second_cluster.contains(&it.name))
        {
            node.ready = Err("it uses a second cluster".to_owned());
        }
    }
    let former = earlier
        .uncleaned
        .iter()
        .filter_map(|name| spec.member(name));
    gone.extend(former.map(|node| spec.client_url(node)));
    let listed = view.members.iter().flat_map(|it| &it.info.client_urls);
    let ours: Vec<_> = listed.chain(&gone).collect();
    for node in &mut facts.nodes {
        if let FoundManifest::One(manifest) = &node.manifest
            && manifest
                .settings
                .etcd
                .dial
                .iter()
                .all(|url| ours.contains(&url))
        {
            node.serving = Serving::MemberOf(view.cluster_id);
        }
    }
    Ok(())
}
