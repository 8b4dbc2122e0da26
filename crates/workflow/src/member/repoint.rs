//! Collects the facts for `etcd repoint` and `etcd move`.

use etcdha_clients::etcd::{self, ClusterAccess};
use etcdha_inventory::repointing::Repointing;
use etcdha_model::NodeName;
use etcdha_model::request::Query;
use etcdha_planner::commands::repoint;
use etcdha_planner::examine::next_start;
use etcdha_planner::request::{RepointRequest, ServerSelection};
use etcdha_steps::Plan;

use super::add::{self, AddObservation};
use crate::ObserveError;
use crate::apiserver::nodes::apiservers_where;
use crate::collect::next_start::observe_next_starts;
use crate::collect::repointing::{self, unverified_first};
use crate::receipts::APPLY;
use crate::request::{ApiserverRequest, MemberAddRequest};

/// Collects the apiservers that the request names. etcd need not answer, unless its members are to
/// be used.
///
/// # Errors
/// The member list is needed and no member responds, or a host is not the expected one.
pub async fn observe(
    request: &ApiserverRequest,
    access: &ClusterAccess,
) -> Result<Repointing, ObserveError> {
    Box::pin(repointing::observe(request, access)).await
}

/// Collects the members that are to join, and the apiservers that are to use them.
///
/// # Errors
/// As for `member add` and `etcd repoint`.
pub async fn observe_move(
    members: &MemberAddRequest,
    apiservers: &ApiserverRequest,
    access: &ClusterAccess,
) -> Result<(AddObservation, Repointing), ObserveError> {
    let found = Box::pin(add::observe(members, access, &[])).await?;
    Ok((found, observe(apiservers, access).await?))
}

/// Plans for the apiservers that use only some of the declared members. One that uses anything else,
/// such as a proxy or a member that is leaving, is left alone.
pub(crate) async fn plan_incomplete(
    request: &ApiserverRequest,
    access: &ClusterAccess,
    joining: &[NodeName],
) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let members = spec.staying_members();
    let all: Vec<_> = members.map(|member| spec.client_url(member)).collect();
    let names = apiservers_where(spec, |used| {
        used.iter().all(|url| all.contains(url)) && all.iter().any(|url| !used.contains(url))
    })?;
    let request = request.with(RepointRequest {
        names: unverified_first(spec, &request.receipts, &[APPLY], names),
        joining: joining.to_vec(),
        ..request.request.clone()
    });
    if request.names.is_empty() {
        return Ok(Plan::default());
    }
    Ok(repoint::plan(
        &request.planning(),
        Some(&observe(&request, access).await?),
    )?)
}

/// Warns about members that could bootstrap a second cluster, if the apiservers are to use all
/// members.
pub async fn bootstrap_warnings(request: &ApiserverRequest, access: &ClusterAccess) -> Vec<String> {
    if !matches!(
        request.selection,
        ServerSelection::LocalFirst | ServerSelection::All
    ) {
        return Vec::new();
    }
    let Ok(view) = etcd::observe(access).await else {
        return vec![format!(
            "The members' manifests were not checked: see {}.",
            Query::Status
        )];
    };
    let configs = observe_next_starts(&request.spec, &view, &request.backup_dir);
    let (problems, _) = next_start::warnings(&request.spec, &view, &configs);
    let warning = |it| format!("Every repointed apiserver could lose writes, because {it}.");
    problems.into_iter().map(warning).collect()
}
