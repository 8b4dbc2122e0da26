//! Corrects the addresses of an external etcd in kubeadm's ConfigMap.
//!
//! The restored data lists the lost members. `kubeadm upgrade` and `kubeadm join` would write
//! apiservers that use those.

use std::time::{Duration, Instant};

use etcdha_model::{MemberSpec, Role, Topology};
use etcdha_plan::Plan;
use etcdha_planner::kubeadm_config::{unread, update_endpoints};
use tokio::time::sleep;

use super::{RebuildRequest, cluster_file};
use crate::ObserveError;
use crate::collect::observe_kubernetes;

const INTERVAL: Duration = Duration::from_millis(500);

/// Plans the edit, once an apiserver serves. The plan is empty unless a member has been replaced.
pub(super) async fn plan(request: &RebuildRequest) -> Result<Plan, ObserveError> {
    let (apply, spec, mut plan) = (&request.apply, &request.apply.spec, Plan::default());
    if spec.topology != Topology::External || spec.control_planes().next().is_none() {
        return Ok(plan);
    }
    let url = |member: &MemberSpec| spec.client_url(member);
    let present: Vec<_> = spec.etcd_members().map(url).collect();
    let former = cluster_file::former_members(&request.backup, spec.topology);
    let lost = former.iter().chain(&spec.absent);
    let lost = lost.filter(|it| it.roles.contains(&Role::Etcd)).map(url);
    let lost: Vec<_> = lost.filter(|it| !present.contains(it)).collect();
    if lost.is_empty() {
        return Ok(plan);
    }
    let deadline = Instant::now() + Duration::from_secs(apply.add.wait_seconds);
    let kubernetes = loop {
        let found = observe_kubernetes(spec, None, apply.access.timeout).await;
        match found.failure() {
            None => break found,
            Some(_) if Instant::now() < deadline => sleep(INTERVAL).await,
            Some(why) => return Err(unread(why).into()),
        }
    };
    update_endpoints(&kubernetes, spec, &lost, &present, &mut plan, 0);
    Ok(plan)
}
