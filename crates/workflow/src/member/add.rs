//! Collects the inventory for `member add`, as it will be after the phases before it.

use std::path::Path;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::wait_until_published;
use etcdha_host::node::Node;
use etcdha_inventory::joining::Joining;
use etcdha_inventory::{Inventory, Part};
use etcdha_manifest::bootstrap::Bootstrap;
use etcdha_model::ClientUrl;
use etcdha_model::etcd::{ClusterView, Quorum};
use etcdha_pki::CertificateAuthority;
use etcdha_planner::commands::add;
use etcdha_planner::guards::known::require_cluster;
use etcdha_planner::simulator::{predict, predict_with, serving_endpoints};
use etcdha_steps::{Action, ClusterRecord, Plan, Receipt, Step, WaitPublished};

use crate::collect::{Purpose, Sources, add_surroundings, collect, joining};
use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::read_all;
use crate::request::MemberAddRequest;
use crate::{Cluster, ObserveError};

/// The facts, with the CA and the cluster access needed to apply the plan.
#[derive(Debug)]
pub struct AddObservation {
    pub inventory: Inventory,
    /// The hosts that are to join.
    pub joining: Joining,
    /// The members in that inventory.
    pub view: ClusterView,
    /// The signing CA, if there is one.
    pub authority: Option<CertificateAuthority>,
    /// Access for the rest of the run: the members that respond, and those that will join.
    pub access: ClusterAccess,
}

/// Collects all facts that `member add` needs, as they will be after the `earlier` steps.
///
/// # Errors
/// No member responds, a host is not the intended one, or its files can't be read.
pub(crate) async fn observe(
    request: &MemberAddRequest,
    access: &ClusterAccess,
    earlier: &[Step],
) -> Result<AddObservation, ObserveError> {
    let spec = &request.spec;
    await_interrupted_restart(request, access).await;
    let sources = Sources {
        expects_masters: request.existing.in_apply,
        ..Sources::for_change(Purpose::after(earlier), request, access)
    };
    let mut found = collect(sources, &[&add::NEEDS[..], &[Part::Runs]].concat()).with_etcd()?;
    let predicted = predict(found.clone(), earlier);
    let view = require_cluster(&predicted)?.1.clone();
    if view.foreign().next().is_some() {
        return Err(view.several_clusters(&access.endpoints).into());
    }
    let mut access = access.with_endpoints(serving_endpoints(earlier, spec, &view));
    let (joining, authority) =
        Box::pin(joining::observe(request, &predicted, &view, &mut access)).await?;
    // This takes a login to every node, which no other addition needs.
    if add::may_restart_a_pod(request, &predicted)
        || interrupted_restart(spec, &request.receipts).is_some()
    {
        add_surroundings(sources, &mut found);
    }
    let new = request.names.iter().filter_map(|name| spec.member(name));
    access
        .endpoints
        .extend(new.map(|member| spec.client_url(member)));
    let (inventory, joining) = predict_with(found, joining, earlier);
    Ok(AddObservation {
        inventory,
        joining,
        view,
        authority,
        access,
    })
}

/// What an addition does, for its report.
#[derive(Clone, Debug)]
pub struct AddSummary {
    /// The voting members afterwards.
    pub quorum: Quorum,
    /// The members that join.
    pub added: Vec<String>,
    /// The members that are restarted.
    pub restarted: Vec<String>,
    /// One endpoint of each member from before.
    pub endpoints: Vec<ClientUrl>,
}

impl AddSummary {
    pub(crate) fn of(request: &MemberAddRequest, view: &ClusterView, plan: &Plan) -> Self {
        let after = plan.steps.iter().rev().find_map(|step| step.voters);
        let steps = plan.steps.iter();
        let restarts = steps.filter(|step| matches!(step.action, Action::RestartMember(_)));
        let joining = add::newcomers(request, &request.spec, view)
            .into_iter()
            .filter(|_| !plan.is_empty());
        let members = view.members.iter();
        Self {
            quorum: after.map_or(view.quorum(), |after| Quorum {
                voters: after.voters,
            }),
            added: joining.map(|target| target.name.to_string()).collect(),
            restarted: restarts.map(|step| step.on.to_string()).collect(),
            endpoints: members
                .filter_map(|member| member.info.client_urls.first().cloned())
                .collect(),
        }
    }
}

/// Returns false if every master was seen to have no apiserver, so that none can be repointed.
pub fn has_apiserver(spec: &Cluster) -> bool {
    spec.control_planes().any(|master| {
        let found = crate::apiserver::nodes::find_manifest(&spec.node(master), master, spec);
        !matches!(
            found,
            Ok(etcdha_inventory::apiserver_manifest::FoundManifest::None)
        )
    })
}

/// Returns true if the last run was killed while it restarted a member.
pub(crate) fn was_restarting(request: &MemberAddRequest) -> bool {
    interrupted_restart(&request.spec, &request.receipts).is_some()
}

/// Waits for a restart that an interrupted run triggered. The kubelet completes it, but until then
/// preflight would refuse the member as unhealthy.
async fn await_interrupted_restart(request: &MemberAddRequest, access: &ClusterAccess) {
    if let Some((node, wait)) = interrupted_restart(&request.spec, &request.receipts) {
        // If the member does not come back, preflight reports that.
        let _ = wait_until_published(&wait, access, &node, &drop).await;
    }
}

/// If the latest run was interrupted during a restart, returns the node and the pending wait.
fn interrupted_restart(spec: &Cluster, receipts: &Path) -> Option<(Node, WaitPublished)> {
    let cluster = ClusterRecord::of(spec);
    let known = read_all(receipts).ok()?.receipts.into_iter();
    let mut known = known.map(|it| it.receipt);
    let receipt = known.rfind(|it| !is_for_other_cluster(it, Some(&cluster)));
    let receipt = receipt.filter(Receipt::is_unfinished)?;
    let steps = receipt.plan.steps.windows(2).zip(&receipt.steps).rev();
    let mut begun = steps.filter(|(_, record)| record.state.has_begun());
    begun.find_map(|(pair, _)| {
        let (Action::RestartMember(restart), Action::WaitPublished(wait)) =
            (&pair[0].action, &pair[1].action)
        else {
            return None;
        };
        let mut wait = Some(wait.clone()).filter(|it| it.flag.is_some())?;
        let node = spec.node(spec.member(&pair[0].on.node()?.parse().ok()?)?);
        let found = node.read(&restart.file.path).ok()??;
        // The manifest is still the old one, so the stopped pod comes back with its old flags.
        if Bootstrap::of_pod(&String::from_utf8_lossy(&found)) != Bootstrap::NeedsOthers {
            wait.flag = None;
        }
        Some((node, wait))
    })
}
